//! `audit` for Noir: searches for hints that a prover can forge, and proves the forged statement.

use std::fmt;
use std::path::Path;

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use noir::{Audit, Execution, Hint, NoirProgram, SearchEnd, SecondAnswer, Verdict};
use proof::prove::Prover;
use proof::setup::insecure_setup;
use serde::Serialize;

use crate::commands::CommandStatus;
use crate::error::CliError;
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;

/// Maximum number of hints, names or values in a list of the text.
const MAX_LISTED: usize = 10;
/// Maximum number of digits of a number that is shown as negative. 2^128 has 39.
const MAX_NEGATIVE_DIGITS: usize = 39;

#[derive(Serialize)]
struct Report<'a> {
    verdict: Verdict,
    search: SearchEnd,
    second_answer: Option<Forgery<'a>>,
    open_hints: &'a [Hint],
    open_results: &'a [String],
    unused_inputs: &'a [String],
}

/// A second answer for which a proof was created and verified.
#[derive(Serialize)]
struct Forgery<'a> {
    hint: &'a Hint,
    honest_results: Vec<String>,
    forged_results: Vec<String>,
    changed_inputs: &'a [String],
    public_inputs: Vec<PublicInput<'a>>,
}

#[derive(Serialize)]
struct PublicInput<'a> {
    name: &'a str,
    forged: String,
    /// `None` if an honest run fails.
    honest: Option<String>,
}

pub(crate) fn run(
    program: &NoirProgram,
    input: Option<&Path>,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let execute = |path| {
        program
            .execute(&paths::read_private(path)?)
            .map_err(CliError::file(path))
    };
    let audit = audit(program, input.map(execute).transpose()?.as_ref());

    let answer = audit.second_answer.as_ref();
    output.print(&Report {
        verdict: audit.verdict,
        search: audit.search,
        second_answer: answer.map(|answer| prove(program, answer)).transpose()?,
        open_hints: &audit.open_hints,
        open_results: &audit.open_results,
        unused_inputs: &audit.unused_inputs,
    })?;
    Ok(match audit.verdict {
        Verdict::Underconstrained => CommandStatus::Rejected,
        Verdict::Determined if input.is_some() => CommandStatus::Done,
        Verdict::Determined | Verdict::Undecided => CommandStatus::Undecided,
    })
}

/// Audits a program without inputs, and prints a warning to standard error unless the inputs
/// determine all results.
pub(crate) fn warn(program: &NoirProgram) {
    let problem = match audit(program, None).verdict {
        Verdict::Determined => return,
        Verdict::Undecided => {
            "the audit cannot prove that the inputs determine all hints and results"
        }
        Verdict::Underconstrained => "a prover can choose what this program returns",
    };
    eprintln!(
        "WARNING: {problem}. `zk-prove audit` with --input shows whether you must review anything."
    );
}

fn audit(program: &NoirProgram, execution: Option<&Execution>) -> Audit {
    let _spinner = Bar::spinner("auditing the program");
    program.audit(execution)
}

/// Creates and verifies a proof for a second answer, with a temporary key.
fn prove<'a>(program: &'a NoirProgram, answer: &'a SecondAnswer) -> Result<Forgery<'a>, CliError> {
    let _spinner = Bar::spinner("forging a proof");
    let circuit = program.circuit();
    let prover = Prover::new(insecure_setup(&circuit.r1cs, &mut OsRng)?)?;
    let proof = prover.prove(answer.forged.wires(), &mut OsRng)?;
    let public = answer.forged.public_inputs();
    prover.verifier().verify(public, &proof)?;

    let input = |index: usize| PublicInput {
        name: &circuit.public_inputs[index].name,
        forged: signed(public[index]),
        honest: answer
            .honest
            .as_ref()
            .and_then(|values| values.get(index).copied().map(signed)),
    };
    Ok(Forgery {
        hint: &answer.hint,
        honest_results: answer
            .replaced
            .iter()
            .map(|(honest, _)| signed(*honest))
            .collect(),
        forged_results: answer
            .replaced
            .iter()
            .map(|(_, forged)| signed(*forged))
            .collect(),
        changed_inputs: &answer.changed_inputs,
        public_inputs: (0..public.len()).map(input).collect(),
    })
}

/// Formats a field element. Writes r - 42 as -42.
fn signed(number: Fr) -> String {
    let negated = (-number).to_string();
    if negated.len() <= MAX_NEGATIVE_DIGITS && negated != "0" {
        format!("-{negated}")
    } else {
        number.to_string()
    }
}

fn list(items: &[String]) -> String {
    match items.split_at_checked(MAX_LISTED) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{}, and {} more", first.join(", "), rest.len())
        }
        _ => items.join(", "),
    }
}

impl fmt::Display for Forgery<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Hint {
            function, location, ..
        } = self.hint;
        let forged = list(&self.forged_results);
        let honest = list(&self.honest_results);
        writeln!(
            out,
            "UNDERCONSTRAINED: {location}: `{function}` can return {forged} instead of {honest}."
        )?;

        writeln!(
            out,
            "A forged proof was created, and the verifier accepted it with these public inputs:"
        )?;
        for (index, input) in self.public_inputs.iter().enumerate() {
            let PublicInput { name, forged, .. } = input;
            match input.honest.as_ref().filter(|honest| *honest != forged) {
                Some(honest) => {
                    writeln!(out, "  {name} = {forged} (an honest run returns {honest})")?;
                }
                None if index < MAX_LISTED
                    || self.changed_inputs.iter().any(|changed| changed == name) =>
                {
                    writeln!(out, "  {name} = {forged}")?;
                }
                None => {}
            }
        }

        if !self.changed_inputs.is_empty() {
            writeln!(
                out,
                "The audit changed this input: {}.",
                list(self.changed_inputs)
            )?;
        }
        if self
            .public_inputs
            .iter()
            .all(|input| input.honest.is_none())
        {
            writeln!(out, "An honest run with the same inputs fails.")?;
        }

        writeln!(
            out,
            "Add assertions that allow only the right results of `{function}`."
        )
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(forgery) = &self.second_answer {
            return forgery.fmt(out);
        }

        let verdict = match self.verdict {
            Verdict::Determined => {
                "deterministic: proved that the inputs allow only one value for each hint and each result"
            }
            Verdict::Undecided => {
                "undecided: the audit found no fault, but cannot prove that there is none"
            }
            Verdict::Underconstrained => {
                "UNDERCONSTRAINED: the same inputs allow different results"
            }
        };
        writeln!(out, "{verdict}")?;
        if self.verdict == Verdict::Determined {
            writeln!(out, "{}", circuit_audit::NOT_CHECKED)?;
        }

        if !self.open_results.is_empty() {
            writeln!(
                out,
                "  results that may have another value: {}",
                list(self.open_results)
            )?;
        }

        // The author does not need to review the hints of Noir itself.
        let (inserted, own): (Vec<_>, Vec<_>) =
            self.open_hints.iter().partition(|hint| hint.built_in);
        for Hint {
            function, location, ..
        } in own
        {
            writeln!(
                out,
                "  {location}: check that the assertions allow only one result of `{function}`"
            )?;
        }
        if !inserted.is_empty() {
            let mut locations = Vec::from_iter(inserted.iter().map(|hint| hint.location.clone()));
            locations.dedup();
            writeln!(
                out,
                "  undecided hints that Noir itself adds and checks, so you need not review them: {}",
                list(&locations)
            )?;
        }

        if !self.unused_inputs.is_empty() {
            writeln!(
                out,
                "  inputs that no constraint uses: {}",
                list(self.unused_inputs)
            )?;
        }

        out.write_str(match self.search {
            SearchEnd::NotTried => "To search for a forged proof too, pass --input Prover.toml.",
            SearchEnd::NoneFound => "The search near the given inputs found no forged proof.",
            SearchEnd::NoneInOwnHints => "The search found no forged proof. It tried all of your own hints, but only some of those that Noir adds.",
            SearchEnd::Stopped => "The search for a forged proof stopped at its limit of a few seconds, or at an oracle. Review your own hints yourself.",
            SearchEnd::Found => "",
        })
    }
}
