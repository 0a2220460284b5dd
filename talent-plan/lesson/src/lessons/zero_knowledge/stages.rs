//! The checks that the three lessons share. The argument `lesson` selects the examples.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::circuit::{Circuit, INPUT, Signal};
use super::examples::{Examples, Input, User};
use super::field::Element;
use super::forge;
use crate::{Failure, Hint, Outcome, Status, Stop, Trial};

const FORGED: &str = "forged.wtns";

/// A rule of a statement, and the help for a circuit that does not follow it.
pub(super) struct Rule {
    /// The public input that the rule is about.
    pub(super) input: &'static str,
    /// The behaviour of a correct circuit.
    pub(super) formula: &'static str,
    /// The attack that is possible if the circuit does not enforce the rule.
    pub(super) attack: &'static str,
    pub(super) hint: Hint,
}

/// Checks that the circuit has the inputs of the lesson, and that exactly the right ones are
/// public.
pub(super) fn inputs(trial: &Trial, lesson: &str, hint: Hint) -> Outcome {
    let (circuit, examples) = Circuit::open(trial, lesson)?;
    let input = &examples.users[0].input;
    let public = circuit.signals.iter().filter(|signal| signal.is_public);
    let public: BTreeSet<_> = public.map(|signal| &signal.name).collect();
    let wanted: BTreeSet<_> = examples.public.iter().collect();
    let private = input.keys().filter(|name| !wanted.contains(name));
    let failure = |command: &[&str], got: String, why: &str| Failure {
        timeline: Vec::new(),
        commands: vec![circuit.command(command)],
        expected: format!(
            "public: {}\nprivate: {}",
            list(&examples.public),
            list(private.clone())
        ),
        got,
        why: why.to_owned(),
        hint,
    };
    // The later stages judge the constraints. Noir reports a failed assertion with its source line.
    let is_about_inputs = |error: &String| !error.contains("satisfied") && !error.contains(".nr:");
    if let Some(error) = circuit.refusal(input)?.filter(is_about_inputs) {
        let why = "the circuit must declare the inputs that the page of the lesson lists.";
        return Err(failure(&circuit.run_arguments(), error, why).into());
    }
    if public == wanted {
        return Ok(None);
    }
    let why = if public.is_subset(&wanted) {
        "the verifier can check only public inputs. The prover chooses all others."
    } else {
        "everyone can read the public inputs and the outputs of a proof."
    };
    let command = match circuit.wasm {
        Some(_) => vec!["inspect", &circuit.file],
        None => vec!["inspect", &circuit.file],
    };
    Err(failure(&command, format!("public: {}", list(public)), why).into())
}

/// Checks that a public input is computed from the other inputs.
pub(super) fn computed(trial: &Trial, lesson: &str, rule: &Rule) -> Outcome {
    let (circuit, examples) = Circuit::open(trial, lesson)?;
    accepts_users(&circuit, &examples, rule)?;
    for user in &examples.users {
        // A circuit that compares only squares accepts both signs.
        let value = user.input[rule.input]
            .as_str()
            .and_then(Element::from_decimal);
        let negated = value.map(|value| (rule.input.to_owned(), (-value).to_decimal().into()));
        if let Some(negated) = negated {
            refuses(&circuit, user, &Input::from_iter([negated]), rule)?;
        }
        for change in &user.valid_changes {
            let mut causes = change.clone();
            let Some(result) = causes.remove(rule.input) else {
                continue;
            };
            accepts(&circuit, &user.with(change), rule.formula, rule.hint)?;
            refuses(&circuit, user, &causes, rule)?;
            let result = Input::from_iter([(rule.input.to_owned(), result)]);
            refuses(&circuit, user, &result, rule)?;
        }
    }
    Ok(None)
}

/// Checks that the circuit accepts only positions that exist in the tree.
pub(super) fn positions(trial: &Trial, lesson: &str, rule: &Rule) -> Outcome {
    let (circuit, examples) = Circuit::open(trial, lesson)?;
    accepts_users(&circuit, &examples, rule)?;
    for user in &examples.users {
        for attack in &user.position_attacks {
            refuses(&circuit, user, attack, rule)?;
        }
    }
    Ok(None)
}

/// Checks that a public input occurs in a constraint. Each user has another value for it, which the
/// circuit must accept.
pub(super) fn bound(trial: &Trial, lesson: &str, rule: &Rule) -> Outcome {
    let (circuit, examples) = Circuit::open(trial, lesson)?;
    accepts_users(&circuit, &examples, rule)?;
    // A constraint that is multiplied by this input always holds if the input is 0.
    let user = &examples.users[0];
    for mut changes in user.incomplete_changes() {
        changes.insert(rule.input.to_owned(), "0".into());
        refuses(&circuit, user, &changes, rule)?;
    }
    accepts(&circuit, &user.input, rule.formula, rule.hint)?;
    if circuit.wasm.is_none() {
        let remark = "`zk-prove` binds all public inputs of Noir";
        return Ok(Some(remark.to_owned()));
    }
    let report = circuit.json(&circuit.audit_arguments())?;
    let findings = report["findings"].as_array().into_iter().flatten();
    let unused = findings.filter(|finding| finding["class"] == "unused_public_input");
    let mut wires = unused.flat_map(|finding| finding["wires"].as_array().into_iter().flatten());
    if !wires.any(|wire| report["names"][wire.to_string()] == format!("main.{}", rule.input)) {
        return Ok(None);
    }
    Err(Stop::from(Failure {
        timeline: Vec::new(),
        commands: vec![circuit.command(&circuit.audit_arguments())],
        expected: format!("a constraint that contains `{}`", rule.input),
        got: format!("`{}` is an unused public input", rule.input),
        why: format!(
            "some tools create keys that ignore an unused input.\n{}",
            rule.attack
        ),
        hint: rule.hint,
    }))
}

/// Checks that the constraints also stop a prover who does not use the circuit's witness program.
pub(super) fn audit(trial: &Trial, lesson: &str, hint: Hint) -> Outcome {
    let (circuit, examples) = Circuit::open(trial, lesson)?;
    for user in examples.users.iter().filter(|_| circuit.wasm.is_some()) {
        for change in &user.valid_changes {
            refuses_forgery(trial, &circuit, (user, change), hint)?;
        }
    }
    accepts(&circuit, &examples.users[0].input, VALID, hint)?;
    let arguments = circuit.audit_arguments();
    let output = circuit.run(&arguments)?;
    if output.status == Status::Code(0) {
        return refuses_solved_witnesses(trial, &circuit, &examples, hint);
    }
    let report = circuit.json(&arguments)?;
    if report["verdict"] == "undecided" && report["findings"][0].is_null() {
        return Err(Stop::CannotTest(format!(
            "the audit cannot decide this circuit; replace each `<--` by `<==`, and compile with --O0\n{}",
            output.stdout.trim()
        )));
    }
    Err(Stop::from(Failure {
        timeline: Vec::new(),
        commands: vec![circuit.command(&arguments)],
        expected: "an audit without findings".to_owned(),
        got: output.stdout.trim().replace("\n\n", "\n"),
        why: format!(
            "{ONLY_CONSTRAINTS}\nIf you are sure that a finding is wrong, write the constraint in the usual form, such as `bit * (bit - 1) === 0`."
        ),
        hint,
    }))
}

const VALID: &str = "the input is valid.";
const ONLY_CONSTRAINTS: &str = "an attacker does not run your program, but chooses all values.\nThe verifier checks only the constraints.";

/// Checks that the witnesses of a user's input and of a valid change cannot be mixed.
fn refuses_forgery(
    trial: &Trial,
    circuit: &Circuit,
    (user, change): (&User, &Input),
    hint: Hint,
) -> Outcome<()> {
    let changed = circuit.signals.iter().filter_map(|signal| {
        let (name, _) = change.get_key_value(signal.name.split('[').next()?)?;
        Some((name, signal.wire?))
    });
    // The first changed signal is public, because circom lists the public signals first.
    let Some((_, start)) = changed.clone().next() else {
        return Ok(());
    };
    accepts(circuit, &user.with(change), VALID, hint)?;
    let second = circuit.witness()?;
    accepts(circuit, &user.input, VALID, hint)?;
    let forgery = forge::mix(
        &fs::read(&circuit.file)?,
        &circuit.witness()?,
        &second,
        start,
    );
    let forgery = forgery.ok_or_else(|| {
        let reason = "the .r1cs file does not match the .wasm file; compile the circuit again";
        Stop::CannotTest(reason.to_owned())
    })?;
    let differing = changed.filter(|(_, wire)| forgery.differs.get(*wire) == Some(&true));
    let (taken, kept): (Vec<_>, Vec<_>) = differing.partition(|(_, wire)| forgery.taken[*wire]);
    if kept.is_empty() {
        return Ok(());
    }
    fs::write(trial.directory.join(FORGED), &forgery.file)?;
    let [taken, kept] = [taken, kept].map(|all| list(all.into_iter().map(|(name, _)| name)));
    Err(Stop::from(Failure {
        timeline: vec![format!(
            "Eve writes {FORGED} herself. Compared with {}'s witness, she changes {taken}, but not {kept}.",
            user.name
        )],
        commands: circuit.proof_commands(Some(FORGED)),
        expected: format!("constraints that connect {taken} with {kept}"),
        got: "the forged witness satisfies all constraints, so its proof is valid".to_owned(),
        why: format!("{ONLY_CONSTRAINTS} `<--` and `assert` do not create one."),
        hint,
    }))
}

/// Checks that the constraints refuse invalid inputs by themselves, without the assertions of the
/// witness program. The last run must have accepted its input.
fn refuses_solved_witnesses(
    trial: &Trial,
    circuit: &Circuit,
    examples: &Examples,
    hint: Hint,
) -> Outcome {
    if circuit.wasm.is_none() {
        return Ok(None);
    }
    let (r1cs, valid) = (fs::read(&circuit.file)?, circuit.witness()?);
    let user = &examples.users[0];
    for changes in user.invalid_changes() {
        let input = Value::from(user.with(&changes));
        let inputs = circuit.signals.iter().filter_map(|signal| {
            let pointer = format!("/{}", signal.name.replace('[', "/").replace(']', ""));
            Some((
                signal.wire?,
                Element::from_decimal(input.pointer(&pointer)?.as_str()?)?,
            ))
        });
        let inputs: Vec<_> = inputs.collect();
        // If the compiler has removed a changed input, the witness would not prove Eve's statement.
        let is_removed = |signal: &Signal| {
            signal.wire.is_none()
                && changes.contains_key(signal.name.split('[').next().unwrap_or_default())
        };
        let forgery = forge::solve(&r1cs, &valid, &inputs);
        let Some(forgery) = forgery.filter(|_| !circuit.signals.iter().any(is_removed)) else {
            continue;
        };
        fs::write(trial.directory.join(FORGED), forgery)?;
        return Err(Stop::from(Failure {
            timeline: vec![format!(
                "Eve computes {FORGED} from the constraints alone. Compared with {}'s input, she changes {}.",
                user.name,
                list(changes.keys())
            )],
            commands: circuit.proof_commands(Some(FORGED)),
            expected: format!("a constraint that refuses {}", Value::from(changes)),
            got: "the forged witness satisfies all constraints, so its proof is valid".to_owned(),
            why: format!("{ONLY_CONSTRAINTS} `<--` and `assert` do not create one."),
            hint,
        }));
    }
    Ok(None)
}

fn accepts_users(circuit: &Circuit, examples: &Examples, rule: &Rule) -> Outcome<()> {
    let mut users = examples.users.iter();
    users.try_for_each(|user| accepts(circuit, &user.input, rule.formula, rule.hint))
}

fn accepts(circuit: &Circuit, input: &Input, why: &str, hint: Hint) -> Outcome<()> {
    let Some(error) = circuit.refusal(input)? else {
        return Ok(());
    };
    Err(Stop::from(Failure {
        timeline: Vec::new(),
        commands: vec![
            format!("cat {INPUT}"),
            circuit.command(&circuit.run_arguments()),
        ],
        expected: "the circuit accepts the input of an honest user".to_owned(),
        got: error,
        why: why.to_owned(),
        hint,
    }))
}

fn refuses(circuit: &Circuit, user: &User, changes: &Input, rule: &Rule) -> Outcome<()> {
    if circuit.refusal(&user.with(changes))?.is_some() {
        return Ok(());
    }
    let kept = if changes.contains_key(rule.input) {
        "nothing else".to_owned()
    } else {
        format!("not `{}`", rule.input)
    };
    Err(Stop::from(Failure {
        timeline: vec![format!(
            "Eve's input differs from {}'s valid input: she changes {}, but {kept}.",
            user.name,
            list(changes.keys())
        )],
        commands: [vec![format!("cat {INPUT}")], circuit.proof_commands(None)].concat(),
        expected: "the circuit refuses Eve's input".to_owned(),
        got: "the circuit accepts it, so Eve gets a valid proof".to_owned(),
        why: format!("{}\n{}", rule.formula, rule.attack),
        hint: rule.hint,
    }))
}

fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| format!("`{name}`")).collect();
    if names.is_empty() {
        "nothing".to_owned()
    } else {
        names.join(", ")
    }
}
