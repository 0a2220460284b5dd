//! The stages that attack the learner's contract on anvil. Its verifier is the starter's
//! `TestVerifier`, so the stages can prove any batch at once.

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField};
use serde_json::Value;
use simulation::Random;

use super::model::Ledger;
use super::{CHAIN, FORGERY, PUBLIC_INPUTS, SETTLE, directory_of};
use crate::anvil::{ACCOUNTS, Call, Chain, Outcome, Word, encode, word};
use crate::{Failure, Rule, StageResult, Trial};

const FUNCTION: &str = "settle((uint256,uint256,uint256,uint256,uint256)[2],bytes)";
const EVENT: &str = "Transferred(uint256,uint256,uint256)";
/// A number that is 0 in the field, but not in a contract.
const PRIME: Word = Fr::MODULUS;

/// The circuit's inputs for two transfers.
type Batch<'a> = [&'a Value; 2];

pub(super) fn settle(trial: &Trial) -> StageResult {
    let ledger = Ledger::generate(&mut Random::new(2));
    let mut rollup = Rollup::start(trial, ledger)?;

    for (index, pair) in history::<16>(ledger).chunks(2).enumerate() {
        rollup.caller = ACCOUNTS[index % 2];
        rollup.accepts([&pair[0], &pair[1]])?;
    }
    Ok(None)
}

pub(super) fn forgery(trial: &Trial) -> StageResult {
    let mut rollup = Rollup::start(trial, Ledger::SMALL)?;
    let [first, second, third, fourth] = &history(Ledger::SMALL);
    rollup.accepts([first, second])?;

    let batch = [third, fourth];
    let old_proof = rollup.prove([first, second])?;
    rollup.refuses(
        &FORGERY,
        "Eve sends the next batch with the old proof.",
        batch,
        &old_proof,
    )?;
    rollup.refuses(
        &FORGERY,
        "Eve sends the next batch with an empty proof.",
        batch,
        "0x",
    )?;

    let proof = rollup.prove(batch)?;
    for index in 0..2 {
        for name in PUBLIC_INPUTS {
            // A cast to any smaller type loses the high bit.
            let high_bit = Word::one() << 248;
            for (label, change) in [
                ("1", Word::one()),
                ("2^248", high_bit),
                ("the prime r", PRIME),
            ] {
                let mut value = field(batch[index], name);
                value.add_with_carry(&change);
                let mut changed = batch.map(Value::clone);
                changed[index][name] = value.to_string().into();

                let event = format!(
                    "Eve keeps the right proof, but adds {label} to `{name}` of batch[{index}]."
                );
                rollup.refuses(&FORGERY, &event, changed.each_ref(), &proof)?;
            }
        }
    }

    rollup.accepts(batch)?;
    Ok(None)
}

pub(super) fn chain(trial: &Trial) -> StageResult {
    let mut rollup = Rollup::start(trial, Ledger::SMALL)?;
    let transfers = history::<6>(Ledger::SMALL);

    // Of all pairs of valid transfers, only the next two may be settled.
    for next in [0, 2, 4] {
        for first in 0..transfers.len() {
            for second in [next, next + 1, first + 1, first + 2] {
                if [first, second] == [next, next + 1] || second >= transfers.len() {
                    continue;
                }

                let batch = [&transfers[first], &transfers[second]];
                let proof = rollup.prove(batch)?;
                let event = format!(
                    "Transfer {next} is the next one. Eve sends transfers {first} and {second}, with a valid proof."
                );
                rollup.refuses(&CHAIN, &event, batch, &proof)?;
            }
        }
        rollup.accepts([&transfers[next], &transfers[next + 1]])?;
    }
    Ok(None)
}

/// Returns the circuit's inputs for valid transfers that follow each other.
fn history<const N: usize>(mut ledger: Ledger) -> [Value; N] {
    let mut random = Random::new(1);
    std::array::from_fn(|_| {
        let transfer = ledger.valid_transfer(&mut random);
        let input = ledger.input(transfer);
        ledger = ledger.after(transfer).expect("the transfer is valid");
        input.to_json()
    })
}

fn field(input: &Value, name: &str) -> Word {
    input[name]
        .as_str()
        .and_then(word)
        .expect("the statement has this input")
}

/// Returns some values of an input as a tuple for `cast`.
fn tuple(input: &Value, names: &[&str]) -> String {
    let values = Vec::from_iter(names.iter().map(|name| field(input, name).to_string()));
    format!("({})", values.join(","))
}

/// Returns the first argument of `settle`.
fn argument(batch: Batch<'_>) -> String {
    let [first, second] = batch.map(|input| tuple(input, &PUBLIC_INPUTS));
    format!("[{first},{second}]")
}

/// A chain with the learner's contract.
struct Rollup {
    chain: Chain,
    address: String,
    /// The account that sends the valid batches.
    caller: &'static str,
    timeline: Vec<String>,
}

impl Rollup {
    fn start(trial: &Trial, ledger: Ledger) -> StageResult<Self> {
        let mut rollup = Self {
            chain: Chain::start(trial, &directory_of(trial, "capstone")?)?,
            address: String::new(),
            caller: ACCOUNTS[0],
            timeline: vec![format!("A new contract has the root of {ledger}.")],
        };

        let verifier = rollup.deploy("TestVerifier", "")?;
        rollup.address = rollup.deploy("Rollup", &format!("{verifier} {}", ledger.root()))?;
        Ok(rollup)
    }

    fn deploy(&mut self, name: &str, arguments: &str) -> StageResult<String> {
        let outcome = self.chain.deploy(name, arguments)?;
        outcome.or_else(|reason| self.fail(&SETTLE, &format!("`{name}` is deployed"), &reason))
    }

    /// Returns the proof that `TestVerifier` accepts for `batch`.
    fn prove(&self, batch: Batch<'_>) -> StageResult<String> {
        self.chain.keccak(&encode(&argument(batch)))
    }

    /// Checks that the contract settles `batch`, publishes it, and stores its last root.
    fn accepts(&mut self, batch: Batch<'_>) -> StageResult<()> {
        let published = batch.map(|input| tuple(input, &["sender", "receiver", "amount"]));
        let listed = published.join(" and ");
        let caller = self.caller;
        self.timeline.push(format!(
            "{caller:.6} settles the next two transfers: {listed}."
        ));

        let outcome = self.send(caller, batch, &self.prove(batch)?)?;
        let receipt = outcome.or_else(|reason| self.fail(&SETTLE, "`settle` succeeds", &reason))?;

        let topic = self.chain.keccak(&hex::encode(EVENT))?;
        let logs = receipt["logs"].as_array().into_iter().flatten();
        let events = logs.filter(|log| log["topics"][0] == topic);
        let got = Vec::from_iter(events.filter_map(|event| event["data"].as_str()));
        if got != published.map(|values| format!("0x{}", encode(&values))) {
            let expected = format!("two events `Transferred`: {listed}");
            let got = format!("events with the data {got:#?}");
            return self.fail(&SETTLE, &expected, &got);
        }

        let root = field(batch[1], "new_root");
        let got = match self.chain.view(&Call::new(&self.address, "root()", ""))? {
            Ok(got) if got == root => return Ok(()),
            Ok(got) => got.to_string(),
            Err(reason) => reason,
        };
        self.fail(&SETTLE, &format!("`root()` is {root}"), &got)
    }

    /// Checks that `settle` reverts. The deployer sends it, because it must have no special rights.
    fn refuses(
        &mut self,
        rule: &Rule,
        event: &str,
        batch: Batch<'_>,
        proof: &str,
    ) -> StageResult<()> {
        if self.send(ACCOUNTS[0], batch, proof)?.is_err() {
            return Ok(());
        }
        self.timeline.push(event.into());
        self.fail(rule, "`settle` reverts", "it succeeds")
    }

    fn send(&mut self, from: &str, batch: Batch<'_>, proof: &str) -> StageResult<Outcome> {
        let arguments = format!("{} {proof}", argument(batch));
        let call = Call::new(&self.address, FUNCTION, &arguments);
        self.chain.send(&Call { from, ..call })
    }

    fn fail<T>(&self, rule: &Rule, expected: &str, got: &str) -> StageResult<T> {
        let failure = Failure {
            timeline: self.timeline.clone(),
            commands: vec![self.chain.replay()?],
            expected: expected.into(),
            got: got.into(),
            why: rule.why.into(),
            hint: rule.hint,
        };
        Err(failure.into())
    }
}
