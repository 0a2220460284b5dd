//! The stages that compare the learner's operator with the model.

use std::collections::VecDeque;

use serde_json::{Value, json};
use simulation::Random;

use super::model::{Ledger, Transfer};
use super::{BATCH, CIRCUIT, INPUT, PUBLIC_INPUTS, REFUSE, ROOT, TRANSFER, directory_of};
use crate::lessons::zero_knowledge::circuit::Circuit;
use crate::lessons::zero_knowledge::statement::Example;
use crate::project::Project;
use crate::{Failure, JsonLines, Rule, StageResult, Stop, Trial};

pub(super) fn root(trial: &Trial) -> StageResult {
    for_each_seed(trial, 8, |_| Ok(()))
}

pub(super) fn transfer(trial: &Trial) -> StageResult {
    for_each_seed(trial, 16, |operator| {
        for _ in 0..8 {
            operator.submit_valid()?;
        }
        Ok(())
    })
}

pub(super) fn refuse(trial: &Trial) -> StageResult {
    for_each_seed(trial, 24, |operator| {
        for _ in 0..3 {
            for _ in 0..4 {
                operator.submit_invalid()?;
            }
            let accepted = operator.submit_valid()?;
            operator.submit(accepted)?;
        }
        Ok(())
    })
}

pub(super) fn batch(trial: &Trial) -> StageResult {
    for_each_seed(trial, 12, |operator| {
        let first = operator.submit_valid()?;
        for _ in 0..6 {
            if operator.random.chance(400) {
                operator.next_batch()?;
            }
            operator.submit_invalid()?;
            operator.submit_valid()?;
        }

        // Fill the last batch, and empty the queue. A replay must still fail then.
        operator.submit_valid()?;
        while !operator.next_batch()?.is_empty() {}
        operator.submit(first)
    })
}

pub(super) fn circuit(trial: &Trial) -> StageResult {
    let program = Project::open(&directory_of(trial, "rollup")?)
        .and_then(|project| project.program())
        .map_err(|error| Stop::CannotTest(error.to_string()))?;
    let mut circuit = Circuit::open(&Trial {
        program: program.marked(&trial.directory),
        directory: trial.directory.clone(),
        seeds: None,
    })?;
    check_order(&circuit)?;

    for_each_seed(trial, 4, |operator| {
        operator.submit_valid()?;
        operator.submit_valid()?;

        for input in operator.next_batch()? {
            if let Err(reason) = circuit.run(&input)? {
                let expected = format!("your circuit accepts this transfer: {}", input.story);
                let mut failure = operator.failure(&CIRCUIT, &expected, &reason);
                failure.commands = circuit.save_input(&input)?;
                return Err(failure.into());
            }
        }
        Ok(())
    })
}

/// Checks that the public inputs of the circuit have the order of the contract.
fn check_order(circuit: &Circuit) -> StageResult<()> {
    let mut names = Vec::from_iter(circuit.wires.keys().map(String::as_str));
    names.retain(|name| circuit.wires[*name] < circuit.system.private.start);
    names.sort_by_key(|name| circuit.wires[*name]);
    if names == PUBLIC_INPUTS {
        return Ok(());
    }

    Err(Stop::from(Failure {
        timeline: Vec::new(),
        commands: vec![circuit.list_command()],
        expected: format!("the public inputs {}", PUBLIC_INPUTS.join(", ")),
        got: format!("the public inputs {}", names.join(", ")),
        why: CIRCUIT.why.into(),
        hint: CIRCUIT.hint,
    }))
}

/// Runs `scenario` with a new operator and other accounts for each seed.
fn for_each_seed(
    trial: &Trial,
    seeds: u64,
    mut scenario: impl FnMut(&mut Operator) -> StageResult<()>,
) -> StageResult {
    for seed in trial.seeds(seeds) {
        scenario(&mut Operator::start(trial, seed)?)?;
    }
    Ok(None)
}

/// The learner's operator, and the state that it must have.
struct Operator {
    program: JsonLines,
    random: Random,
    ledger: Ledger,
    waiting: VecDeque<Accepted>,
    timeline: Vec<String>,
}

/// A valid transfer, and the accounts before it.
struct Accepted {
    before: Ledger,
    transfer: Transfer,
}

impl Operator {
    fn start(trial: &Trial, seed: u64) -> StageResult<Self> {
        let mut random = Random::new(seed);
        let ledger = match seed {
            1 | 2 => Ledger::SMALL,
            _ => Ledger::generate(&mut random),
        };
        let mut operator = Self {
            program: JsonLines::start(trial, "requests")?,
            random,
            ledger,
            waiting: VecDeque::new(),
            timeline: vec![format!("A new operator has {ledger}.")],
        };

        let answer = operator.ask(&ROOT, &ledger.to_request())?;
        operator.check_root(&ROOT, &answer)?;
        Ok(operator)
    }

    fn submit_valid(&mut self) -> StageResult<Transfer> {
        let transfer = self.ledger.valid_transfer(&mut self.random);
        self.submit(transfer)?;
        Ok(transfer)
    }

    fn submit_invalid(&mut self) -> StageResult<()> {
        let transfer = self.ledger.invalid_transfer(&mut self.random);
        self.submit(transfer)
    }

    /// Checks the operator's decision on `transfer`, and its root afterwards.
    fn submit(&mut self, transfer: Transfer) -> StageResult<()> {
        let before = self.ledger;
        let outcome = before.after(transfer);
        self.timeline.push(transfer.to_string());

        let (rule, decision) = match outcome {
            Ok(after) => {
                self.ledger = after;
                self.waiting.push_back(Accepted { before, transfer });
                (&TRANSFER, "accepted")
            }
            Err(reason) => {
                self.timeline.push(format!("  This is invalid: {reason}."));
                (&REFUSE, "refused")
            }
        };

        let answer = self.ask(rule, &transfer.to_request())?;
        if answer[decision].is_null() {
            let expected = format!("with {before}, the transfer is {decision}");
            return Err(self.failure(rule, &expected, &answer.to_string()).into());
        }
        self.check_root(rule, &answer)
    }

    /// Checks the operator's next batch. Returns its inputs, or none if too few transfers wait.
    fn next_batch(&mut self) -> StageResult<Vec<Example>> {
        let waiting = self.waiting.len();
        let event = format!("The prover asks for a batch. Waiting transfers: {waiting}.");
        self.timeline.push(event);
        let answer = self.ask(&BATCH, &json!({"call": "next_batch"}))?;
        self.check_root(&BATCH, &answer)?;

        let size = (waiting >= 2).then_some(2);
        let got = answer["batch"].as_array().map(Vec::len);
        if got != size {
            let describe = |size| match size {
                Some(size) => format!("a batch of length {size}"),
                None => "no batch".to_owned(),
            };
            return Err(self.failure(&BATCH, &describe(size), &describe(got)).into());
        }

        let batch = self.waiting.drain(..size.unwrap_or(0));
        let inputs = Vec::from_iter(batch.map(|next| next.before.input(next.transfer)));
        for (index, input) in inputs.iter().enumerate() {
            self.check_input(input, &answer["batch"][index])?;
        }
        Ok(inputs)
    }

    fn check_input(&self, input: &Example, got: &Value) -> StageResult<()> {
        for (name, value) in input.to_json().as_object().into_iter().flatten() {
            if got[name] != *value {
                let expected = format!("{name} = {value}\nin the input for: {}", input.story);
                let got = format!("{name} = {}", got[name]);
                return Err(self.failure(&INPUT, &expected, &got).into());
            }
        }
        Ok(())
    }

    fn check_root(&self, rule: &Rule, answer: &Value) -> StageResult<()> {
        let root = json!(self.ledger.root().to_string());
        if answer["root"] == root {
            return Ok(());
        }

        let expected = format!("the root {root}\nof {}", self.ledger);
        let got = format!("the root {}", answer["root"]);
        Err(self.failure(rule, &expected, &got).into())
    }

    /// Returns the answer to `request`. If there is none, the failure has the hint of `rule`.
    fn ask(&mut self, rule: &Rule, request: &Value) -> StageResult<Value> {
        let mut answer = self.program.ask(request);
        if let Err(Stop::Failed(failure)) = &mut answer {
            failure.timeline.clone_from(&self.timeline);
            failure.hint = rule.hint;
            if failure.got.contains("panicked") {
                failure.why = rule.why.into();
            }
        }
        answer
    }

    fn failure(&self, rule: &Rule, expected: &str, got: &str) -> Failure {
        Failure {
            timeline: self.timeline.clone(),
            commands: vec![self.program.replay()],
            expected: expected.into(),
            got: got.into(),
            why: rule.why.into(),
            hint: rule.hint,
        }
    }
}
