//! Searches for a second answer: other results of an unconstrained function that satisfy all
//! constraints, and prove something that an honest run does not.
//!
//! The search replaces one result of a call by a nearby value, and continues the run. If an
//! equation then fails, it tries to repair the equation with another result of the call, or with an
//! input. The residues of the equation for two values of this witness give a line, and the zero of
//! the line is the next value to try.

use std::collections::BTreeMap;

use acir::native_types::Witness;
use acir::{AcirField, FieldElement};
use ark_bn254::Fr;
use serde::Serialize;

use crate::Opcode;
use crate::abi::Role;
use crate::audit::Hint;
use crate::machine::{Change, Machine, Run, Stop};
use crate::noir_program::{Execution, NoirProgram, witnesses};
use crate::source::{MAIN, OpcodeId};
use crate::translate::hint_witnesses;

/// Maximum work of a search, in the steps of [`Machine`]. It takes a few seconds.
const MAX_SEARCH_STEPS: u64 = 30_000_000;
/// Maximum number of results of one call that the search changes.
const MAX_RESULTS: usize = 16;

/// Values that satisfy all constraints, although an honest run with the same inputs fails or
/// returns another value.
pub struct SecondAnswer {
    /// The call whose results were replaced.
    pub hint: Hint,
    /// The results that were replaced, each as the honest value and the forged value.
    pub replaced: Vec<(Fr, Fr)>,
    /// Names of the inputs that differ from the given inputs.
    pub changed_inputs: Vec<String>,
    /// The public inputs after an honest run with the inputs of `forged`, or `None` if this run
    /// fails.
    pub honest: Option<Vec<Fr>>,
    /// The forged values. A proof for them is valid.
    pub forged: Execution,
}

/// The way in which a search for a second answer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SearchEnd {
    /// No inputs were given.
    NotTried,
    /// The search found a second answer.
    Found,
    /// The search tried all its candidates. Other second answers can still exist.
    NoneFound,
    /// The search tried all its candidates for the author's hints, but not for those that Noir
    /// itself adds.
    NoneInOwnHints,
    /// The search reached its limit of work, or the program asks an oracle.
    Stopped,
}

/// Searches the calls in `main`. The hints of the program's author come first, and then those of
/// Noir itself.
pub(crate) fn search(noir: &NoirProgram, honest: &Execution) -> Result<SecondAnswer, SearchEnd> {
    let hints = noir.hints.iter().copied();
    let mut places: Vec<_> = hints.filter(|place| place.function == MAIN).collect();
    places.sort_by_cached_key(|place| noir.hint(*place).built_in);

    let mut search = Search {
        noir,
        machine: Machine {
            program: &noir.artifact.program,
            steps: MAX_SEARCH_STEPS,
        },
        given: &honest.run,
        inputs: witnesses(&noir.elements, &[Role::Public, Role::Private]),
        call: 0,
        results: Vec::new(),
    };
    search.inputs.sort_unstable();

    for place in places {
        match search.forge(place) {
            Ok(None) => {}
            Ok(Some(answer)) => return Ok(answer),
            Err(_) if noir.hint(place).built_in => return Err(SearchEnd::NoneInOwnHints),
            Err(end) => return Err(end),
        }
    }
    Err(SearchEnd::NoneFound)
}

/// A second answer, `None` to continue the search, or the reason why it must stop.
type SearchResult = Result<Option<SecondAnswer>, SearchEnd>;

/// The source of the results of the current call.
#[derive(Clone, Copy)]
enum HintResults {
    Honest,
    Forged,
}

struct Search<'a> {
    noir: &'a NoirProgram,
    machine: Machine<'a>,
    given: &'a Run,
    /// The witnesses of the parameters, sorted.
    inputs: Vec<Witness>,
    /// The index of the current call in `main`, and the witnesses of its results.
    call: usize,
    results: Vec<Witness>,
}

/// The end of a run.
enum RunEnd {
    Solved(Run),
    /// The equation at this place has this residue.
    Equation(OpcodeId, FieldElement),
    Failed,
}

impl Search<'_> {
    /// Tries nearby values for each result of a call.
    fn forge(&mut self, place: OpcodeId) -> SearchResult {
        let Opcode::BrilligCall { outputs, .. } = self.noir.opcode(place) else {
            return Ok(None);
        };
        self.call = place.opcode;
        self.results = hint_witnesses(outputs).take(MAX_RESULTS).collect();

        let zero = FieldElement::zero();
        let one = FieldElement::one();
        for witness in self.results.clone() {
            let old = self.value(witness, &[]);
            let mut tried = vec![old];
            for new in [old - one, old + one, -old, zero, one] {
                if !tried.contains(&new) {
                    tried.push(new);
                    if let Some(answer) = self.explore(&[(witness, new)])? {
                        return Ok(Some(answer));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Runs the program with the changes, and tries to repair a failed equation: once with a
    /// result, and once with an input.
    fn explore(&mut self, changes: &[Change]) -> SearchResult {
        let (place, residue) = match self.run(changes, HintResults::Forged)? {
            RunEnd::Solved(run) => return self.judge(changes, run),
            RunEnd::Equation(place, residue) => (place, residue),
            RunEnd::Failed => return Ok(None),
        };
        // An input is the last repair. This ends the recursion.
        if changes.iter().any(|(witness, _)| self.is_input(*witness)) {
            return Ok(None);
        }

        let mut candidates = match changes {
            [(first, _)] => self
                .results
                .iter()
                .copied()
                .filter(|w| w != first)
                .collect(),
            _ => Vec::new(),
        };
        if let Opcode::AssertZero(equation) = self.noir.opcode(place) {
            let linear = equation.linear_combinations.iter().map(|(_, w)| *w);
            let factors = equation.mul_terms.iter().flat_map(|(_, a, b)| [*a, *b]);
            candidates.extend(linear.chain(factors).filter(|w| self.is_input(*w)));
        }

        for witness in candidates {
            let old = self.value(witness, changes);
            let with = |value| [changes, &[(witness, value)]].concat();
            // One of the two directions can leave the range of the witness.
            for step in [FieldElement::one(), -FieldElement::one()] {
                let new = match self.run(&with(old + step), HintResults::Forged)? {
                    // The witness has no effect on this equation.
                    RunEnd::Equation(at, new_residue) if at == place && new_residue == residue => {
                        break;
                    }
                    // The secant method: the zero of the line through both residues.
                    RunEnd::Equation(at, new_residue) if at == place => {
                        old - step * residue / (new_residue - residue)
                    }
                    RunEnd::Equation(..) | RunEnd::Solved(_) => old + step,
                    RunEnd::Failed => continue,
                };
                if let Some(answer) = self.explore(&with(new))? {
                    return Ok(Some(answer));
                }
            }
        }
        Ok(None)
    }

    /// Compares a forged run with the honest run for the same inputs. A forged hint that changes no
    /// public input is harmless.
    fn judge(&mut self, changes: &[Change], forged: Run) -> SearchResult {
        let public = witnesses(&self.noir.elements, &[Role::Public, Role::Returned]);
        let public = |run: &Run| -> Vec<Fr> {
            let values = public.iter().filter_map(|witness| run.values.get(witness));
            values.map(|value| value.into_repr()).collect()
        };
        let honest = match self.run(changes, HintResults::Honest)? {
            RunEnd::Solved(run) if public(&run) == public(&forged) => return Ok(None),
            RunEnd::Solved(run) => Some(public(&run)),
            RunEnd::Equation(..) | RunEnd::Failed => None,
        };

        let Ok(forged) = self.noir.complete(forged) else {
            return Ok(None);
        };

        let (inputs, results): (Vec<Change>, _) =
            changes.iter().partition(|(w, _)| self.is_input(*w));
        let name = |(witness, _): &Change| self.noir.elements[witness.as_usize()].name.clone();
        let pair =
            |(witness, new): &Change| (self.value(*witness, &[]).into_repr(), new.into_repr());
        Ok(Some(SecondAnswer {
            hint: self.noir.hint(OpcodeId {
                function: MAIN,
                opcode: self.call,
            }),
            replaced: results.iter().map(pair).collect(),
            changed_inputs: inputs.iter().map(name).collect(),
            honest,
            forged,
        }))
    }

    /// Runs the program with the changed inputs.
    fn run(&mut self, changes: &[Change], hint: HintResults) -> Result<RunEnd, SearchEnd> {
        let with_value = |witness: &Witness| (*witness, self.value(*witness, changes));
        let inputs: BTreeMap<_, _> = self.inputs.iter().map(with_value).collect();
        let results: Vec<_> = self.results.iter().map(with_value).collect();
        let forgery = match hint {
            HintResults::Honest => None,
            HintResults::Forged => Some((self.call, &results[..])),
        };

        match self.machine.run(MAIN, inputs.into(), forgery) {
            Ok(run) => Ok(RunEnd::Solved(run)),
            Err(Stop::Equation(failure, residue)) => Ok(RunEnd::Equation(failure.place, residue)),
            Err(Stop::Failure(_)) => Ok(RunEnd::Failed),
            Err(Stop::Oracle(..) | Stop::OutOfSteps) => Err(SearchEnd::Stopped),
        }
    }

    fn value(&self, witness: Witness, changes: &[Change]) -> FieldElement {
        let changed = changes.iter().find(|(changed, _)| *changed == witness);
        let value = changed.map(|(_, value)| value);
        let value = value.or_else(|| self.given.values.get(&witness));
        value.copied().unwrap_or_default()
    }

    fn is_input(&self, witness: Witness) -> bool {
        self.inputs.binary_search(&witness).is_ok()
    }
}
