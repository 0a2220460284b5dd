//! The checks that the circuit lessons share.

use std::collections::BTreeSet;

use constraints::Element;

use super::circuit::{Circuit, FORGED, Witness};
use super::statement::{Example, Kind, Rule, Statement};
use crate::{Failure, Hint, StageResult, Stop, Trial};

/// The number of bits, and of other wires, for which the search for a forgery tries other values.
const SEARCH_EFFORT: usize = 12;

/// Checks that the circuit has the inputs of the statement, and that exactly the right ones are
/// public.
pub(super) fn inputs(trial: &Trial, statement: Statement) -> StageResult {
    Check::start(trial, statement).map(|_| None)
}

/// Checks that the witness generator accepts the honest examples of `rules`, and refuses those that
/// break them.
pub(super) fn enforces(
    trial: &Trial,
    statement: Statement,
    rules: &[&'static Rule],
) -> StageResult {
    let mut check = Check::start(trial, statement)?;
    for rule in rules {
        check.enforces(rule)?;
    }
    Ok(None)
}

/// Checks that the public input `name` occurs in a constraint, but can have any value.
pub(super) fn binds(
    trial: &Trial,
    statement: Statement,
    name: &str,
    rule: &'static Rule,
) -> StageResult {
    let mut check = Check::start(trial, statement)?;
    check.enforces(rule)?;
    if check.circuit.system.uses(check.circuit.wires[name]) {
        return Ok(None);
    }

    Err(Stop::from(Failure {
        timeline: Vec::new(),
        commands: vec![check.circuit.list_command()],
        expected: format!("a constraint that contains `{name}`"),
        got: format!("`{name}` is an unused public input"),
        why: format!(
            "some tools create keys that ignore an unused input.\n{}",
            rule.danger
        ),
        hint: check.hint(rule),
    }))
}

/// Checks that the constraints also stop a prover who does not use the witness generator.
pub(super) fn audit(trial: &Trial, statement: Statement) -> StageResult {
    audit_rules(trial, statement, &statement.ordinary().rules)
}

/// Like [`audit`], but ignores forgeries that break none of `rules`.
pub(super) fn audit_rules(
    trial: &Trial,
    statement: Statement,
    rules: &[&'static Rule],
) -> StageResult {
    let mut check = Check::start(trial, statement)?;
    let ordinary = statement.ordinary();
    let guide = check.accepts(&ordinary, rules[0])?;
    let mut others = statement.neighbours(&ordinary);
    others.retain(|example| example.broken.is_empty());

    // First look for wrong results of honest inputs, and then for witnesses of false statements.
    check.solves(&ordinary, &guide, Results::Free, rules)?;
    for example in check.attacks(rules) {
        check.solves(&example, &guide, Results::Fixed, rules)?;
    }

    for rule in rules {
        // A wrong circuit may compute other results than the statement does.
        for example in statement.cases(rule.attacks) {
            check.solves(&example, &guide, Results::Free, rules)?;
        }
        for example in statement.cases(rule.honest) {
            let witness = check.accepts(&example, rule)?;
            check.solves(&example, &witness, Results::Free, rules)?;
            check.mixes(&guide, &witness, rules)?;
        }
    }

    for example in others {
        // The task may leave open whether the circuit must accept this example.
        if let Ok(witness) = check.circuit.run(&example)? {
            check.mixes(&guide, &witness, rules)?;
        }
    }
    Ok(None)
}

/// The treatment of an example's results in the search for a forged witness.
#[derive(Clone, Copy, PartialEq)]
enum Results {
    /// The witness must have the results of the example.
    Fixed,
    /// The search may choose any results.
    Free,
}

/// The learner's circuit, which has the inputs of the statement.
pub(super) struct Check {
    pub(super) circuit: Circuit,
    statement: Statement,
}

impl Check {
    pub(super) fn start(trial: &Trial, statement: Statement) -> StageResult<Self> {
        let circuit = Circuit::open(trial)?;
        let example = statement.ordinary();
        let is_public = |wire| circuit.system.public.contains(wire);
        let wires = circuit.wires.iter();
        let got = Inputs::from_iter(wires.map(|(name, wire)| (is_public(wire), name)));
        let inputs = example.inputs();
        let expected =
            Inputs::from_iter(inputs.map(|input| (input.kind != Kind::Private, &input.name)));
        if got == expected {
            return Ok(Self { circuit, statement });
        }

        let mut misplaced = got
            .iter()
            .filter(|&&(is_public, name)| expected.contains(&(!is_public, name)));
        let why = if misplaced.clone().any(|&(is_public, _)| is_public) {
            "everyone can read the public inputs of a proof."
        } else if misplaced.next().is_some() {
            "the verifier can check only public inputs. The prover chooses all others."
        } else {
            "the circuit must have exactly the inputs that the page of the lesson lists, and no outputs."
        };
        Err(Stop::from(Failure {
            timeline: Vec::new(),
            commands: vec![circuit.list_command()],
            expected: describe(&expected),
            got: describe(&got),
            why: why.to_owned(),
            hint: Hint {
                question: "Which values does the verifier know, and which values must stay secret?",
                idea: "Declare each input of the table on the page. In Circom, write `signal input NAME;`, and list the public ones in the line `component main {public [...]}`. In Rust, call `inputs.public` or `inputs.private`.",
                solution: circuit.solution(statement.code),
            },
        }))
    }

    fn enforces(&mut self, rule: &'static Rule) -> StageResult<()> {
        self.accepts_ordinary(rule)?;
        for example in self.statement.cases(rule.honest) {
            self.accepts(&example, rule)?;
        }

        for example in self.attacks(&[rule]) {
            if self.circuit.run(&example)?.is_ok() {
                return Err(Stop::from(Failure {
                    timeline: vec![example.story.clone()],
                    commands: self.circuit.save_input(&example)?,
                    expected: "the circuit refuses this input".to_owned(),
                    got: "the circuit accepts it, so Eve gets a valid proof".to_owned(),
                    why: format!("{}\n{}", rule.formula, rule.danger),
                    hint: self.hint(rule),
                }));
            }
        }
        Ok(())
    }

    /// Returns examples that break one of `rules`.
    fn attacks(&self, rules: &[&'static Rule]) -> Vec<Example> {
        let statement = self.statement;
        let ordinary = self.statement.ordinary();
        let mut all = Vec::from_iter(rules.iter().flat_map(|rule| statement.cases(rule.attacks)));
        all.extend(statement.alterations(&ordinary, &[Kind::Result, Kind::Public, Kind::Private]));
        all.extend(statement.neighbours(&ordinary));

        // For example, a constraint that is multiplied by an input always holds if this input is 0.
        for other in &ordinary.rules {
            for example in statement.cases(other.honest) {
                all.extend(statement.alterations(&example, &[Kind::Result]));
            }
        }

        all.retain(|example| rules.iter().any(|rule| example.broken.contains(rule)));
        all
    }

    /// Checks the example that comes before all others. A wrong constraint for any rule rejects it,
    /// even for a rule of a later stage.
    fn accepts_ordinary(&mut self, rule: &Rule) -> StageResult<()> {
        let example = self.statement.ordinary();
        let mut result = self.accepts(&example, rule).map(drop);

        if let Err(Stop::Failed(failure)) = &mut result
            && example.rules.len() > 1
        {
            failure.why = "each constraint must hold for an honest user, also those of later stages. Compare the one that failed with its rule:".to_owned();
            for rule in &example.rules {
                failure.why += &format!("\n- {}", rule.formula);
            }
        }
        result
    }

    fn accepts(&mut self, example: &Example, rule: &Rule) -> StageResult<Witness> {
        self.circuit.run(example)?.or_else(|reason| {
            Err(Stop::from(Failure {
                timeline: vec![example.story.clone()],
                commands: self.circuit.save_input(example)?,
                expected: "the circuit accepts the input of an honest user".to_owned(),
                got: reason,
                why: rule.formula.to_owned(),
                hint: self.hint(rule),
            }))
        })
    }

    /// Tries to compute a forged witness from the inputs of `example`, with or without its results.
    fn solves(
        &self,
        example: &Example,
        guide: &[Element],
        results: Results,
        rules: &[&'static Rule],
    ) -> StageResult<()> {
        let kept = example
            .inputs()
            .filter(|input| results == Results::Fixed || input.kind != Kind::Result);
        let fixed =
            Vec::from_iter(kept.map(|input| (self.circuit.wires[&input.name], input.value)));

        let is_forged = |witness: &[Element]| self.broken_rule(witness, rules).is_some();
        // A guess changes the results, so it rarely helps if they are fixed.
        let effort = if results == Results::Fixed {
            0
        } else {
            SEARCH_EFFORT
        };
        let Some(witness) = self.circuit.system.solve(&fixed, guide, effort, &is_forged) else {
            return Ok(());
        };

        let method = format!("Eve computes {FORGED} from the constraints alone.");
        self.judge(&witness, vec![example.story.clone(), method], rules)
    }

    /// Tries to forge a witness from parts of two valid ones.
    fn mixes(
        &self,
        first: &[Element],
        second: &[Element],
        rules: &[&'static Rule],
    ) -> StageResult<()> {
        let wires = self.circuit.wires.iter();
        let mut waiting = Vec::from_iter(wires.filter(|&(_, &wire)| first[wire] != second[wire]));
        // All inputs of a connected group give the same mix, so each group is tried only once.
        while let Some(&(_, &start)) = waiting.first() {
            let mixed = self.circuit.system.mix(first, second, start);
            let taken = waiting.extract_if(.., |&mut (_, &wire)| mixed[wire] == second[wire]);
            let story = format!(
                "Eve mixes two valid witnesses to {FORGED}. From the second, she takes {} and what is connected to it.",
                list(taken.map(|(name, _)| name))
            );
            self.judge(&mixed, vec![story], rules)?;
        }
        Ok(())
    }

    /// Fails if the inputs in `witness`, which satisfies the constraints, break one of `rules`.
    fn judge(
        &self,
        witness: &[Element],
        timeline: Vec<String>,
        rules: &[&'static Rule],
    ) -> StageResult<()> {
        let Some((example, rule)) = self.broken_rule(witness, rules) else {
            return Ok(());
        };

        let commands = [
            self.circuit.save_input(&example)?,
            self.circuit.save_forgery(witness)?,
        ];
        Err(Stop::from(Failure {
            timeline,
            commands: commands.concat(),
            expected: format!("constraints for this rule: {}", rule.formula),
            got: "Eve's witness breaks the rule, but satisfies all constraints, so its proof is valid".to_owned(),
            why: format!(
                "an attacker does not run your program, but chooses all values.\n`<--`, `assert` and `new_witness` do not create a constraint.\n{}",
                rule.danger
            ),
            hint: self.hint(rule),
        }))
    }

    /// Returns the inputs in `witness`, and the first of `rules` that they break.
    fn broken_rule(
        &self,
        witness: &[Element],
        rules: &[&'static Rule],
    ) -> Option<(Example, &'static Rule)> {
        let wires = self.circuit.wires.iter();
        let inputs = wires.map(|(name, &wire)| (name.clone(), witness[wire]));
        let example = self.statement.example("", inputs.collect());
        let rule = *rules.iter().find(|rule| example.broken.contains(rule))?;
        Some((example, rule))
    }

    fn hint(&self, rule: &Rule) -> Hint {
        Hint {
            question: rule.question,
            idea: rule.idea,
            solution: self.circuit.solution(rule.code),
        }
    }
}

/// For each input, whether it is public, and its name.
type Inputs<'a> = BTreeSet<(bool, &'a String)>;

fn describe(inputs: &Inputs<'_>) -> String {
    let (public, private): (Vec<_>, Vec<_>) = inputs.iter().partition(|(is_public, _)| *is_public);
    let [public, private] =
        [public, private].map(|part| list(part.into_iter().map(|&(_, name)| name)));
    format!("public: {public}\nprivate: {private}")
}

fn list<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let names: Vec<_> = names.map(|name| format!("`{name}`")).collect();
    if names.is_empty() {
        "nothing".to_owned()
    } else {
        names.join(", ")
    }
}
