//! The learner's mixer on a chain, and a model of its tree.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField};
use constraints::{Element, poseidon};

use super::rules;
use crate::anvil::{ACCOUNTS, Call, Chain, Outcome, Word, encode, word};
use crate::{Failure, Rule, StageResult, Stop, Trial};

const ANNOUNCE: &str = "announce((uint256[2],uint256[2][2],uint256[2]),uint256[3])";
pub(super) const WITHDRAW: &str =
    "withdraw((uint256[2],uint256[2][2],uint256[2]),uint256,uint256,address,address,uint256)";

pub(super) const RECIPIENT: &str = "0x1111111111111111111111111111111111111111";
pub(super) const RELAYER: &str = "0x2222222222222222222222222222222222222222";

/// The number of events that a failure shows.
const SHOWN_EVENTS: usize = 8;

/// The arguments of `withdraw`.
#[derive(Clone, Copy)]
pub(super) struct Withdrawal<'a> {
    /// The first number of the proof. The others never change.
    pub proof: u64,
    pub root: Word,
    pub nullifier_hash: Word,
    pub recipient: &'a str,
    pub relayer: &'a str,
    pub fee: u64,
}

impl Withdrawal<'_> {
    pub(super) fn arguments(&self) -> String {
        let Self {
            root,
            nullifier_hash,
            ..
        } = self;
        format!(
            "{} {root} {nullifier_hash} {}",
            self.points(),
            self.payment()
        )
    }

    fn points(&self) -> String {
        format!("([{},2],[[3,4],[5,6]],[7,8])", self.proof)
    }

    /// Returns the arguments of `context`.
    fn payment(&self) -> String {
        format!("{} {} {}", self.recipient, self.relayer, self.fee)
    }
}

/// A chain with the learner's mixer, and the `TestVerifier` of the starter.
pub(super) struct Pool {
    pub chain: Chain,
    /// The rule that the following steps test. A failure shows it.
    pub rule: &'static Rule,
    /// The commitments that the mixer has accepted.
    pub leaves: Vec<Word>,
    verifier: String,
    mixer: String,
    amount: u64,
    pub depth: u32,
    /// The seed of the last result of [`Self::new_number`].
    serial: i128,
    timeline: Vec<String>,
}

impl Pool {
    /// Starts a chain with an empty mixer.
    pub(super) fn start(trial: &Trial, amount: u64, depth: u32) -> StageResult<Self> {
        let mut pool = Self {
            chain: Chain::start(trial, &project(trial))?,
            rule: &rules::DEPOSIT,
            leaves: Vec::new(),
            verifier: String::new(),
            mixer: String::new(),
            amount,
            depth,
            serial: 0,
            timeline: Vec::new(),
        };
        pool.verifier = pool.deploy("TestVerifier", "")?;
        pool.new_mixer(amount, depth)?;
        Ok(pool)
    }

    /// Continues with another, empty mixer that has the same verifier.
    pub(super) fn new_mixer(&mut self, amount: u64, depth: u32) -> StageResult<()> {
        self.tell(&format!(
            "A new mixer has the amount {amount} wei and the depth {depth}."
        ));
        self.mixer = self.deploy("Mixer", &format!("{} {amount} {depth}", self.verifier))?;

        self.amount = amount;
        self.depth = depth;
        self.leaves.clear();
        Ok(())
    }

    pub(super) fn deploy(&mut self, name: &str, arguments: &str) -> StageResult<String> {
        let outcome = self.chain.deploy(name, arguments)?;
        outcome.or_else(|reason| self.fail(&format!("`{name}` is deployed"), &reason))
    }

    /// Adds an event to the timeline of a failure.
    pub(super) fn tell(&mut self, event: &str) {
        self.timeline.push(event.to_owned());
    }

    /// Returns a number below r that looks random, and differs from all earlier ones.
    pub(super) fn new_number(&mut self) -> Word {
        self.serial += 1;
        to_word(poseidon(&[self.serial.into()]))
    }

    /// Makes `count` ordinary deposits.
    pub(super) fn fill(&mut self, count: usize) -> StageResult<()> {
        for _ in 0..count {
            let commitment = self.new_number();
            self.accepts_deposit(commitment)?;
        }
        Ok(())
    }

    /// Checks that a deposit succeeds, and emits its event.
    pub(super) fn accepts_deposit(&mut self, commitment: Word) -> StageResult<()> {
        let index = self.leaves.len();
        self.tell(&format!("Deposit {index} has the commitment {commitment}."));
        let outcome = self.deposit(commitment, self.amount)?;
        let receipt = outcome.or_else(|reason| self.fail("the deposit succeeds", &reason))?;
        self.leaves.push(commitment);

        let topic = self
            .chain
            .keccak(&hex::encode("Deposit(uint256,uint256)"))?;
        let logs = receipt["logs"].as_array().into_iter().flatten();
        let events = logs.filter(|log| log["topics"][0] == topic);
        let got = Vec::from_iter(events.filter_map(|event| event["data"].as_str()));

        let data = format!("0x{}", encode(&format!("{commitment} {index}")));
        if got != [&data] {
            let expected =
                format!("one event `Deposit(commitment, {index})`, with the data\n{data}");
            return self.fail(
                &expected,
                &format!("{} such events\n{}", got.len(), got.join("\n")),
            );
        }
        Ok(())
    }

    pub(super) fn refuses_deposit(
        &mut self,
        event: &str,
        commitment: Word,
        value: u64,
    ) -> StageResult<()> {
        self.tell(event);
        match self.deposit(commitment, value)? {
            Ok(_) => self.fail("`deposit` reverts", "it succeeds"),
            Err(_) => Ok(()),
        }
    }

    /// Returns the root after the first `count` deposits, computed from all their leaves.
    pub(super) fn root_after(&self, count: usize) -> Word {
        let mut nodes = Vec::from_iter(self.leaves[..count].iter().map(to_element));
        let mut empty = Element::ZERO;

        for _ in 0..self.depth {
            let parent = |pair: &[Element]| poseidon(&[pair[0], *pair.get(1).unwrap_or(&empty)]);
            nodes = nodes.chunks(2).map(parent).collect();
            empty = poseidon(&[empty, empty]);
        }
        to_word(nodes[0])
    }

    pub(super) fn check_root(&mut self) -> StageResult<()> {
        let got = self.view("currentRoot()", "")?;
        self.compare("`currentRoot()`", self.root_after(self.leaves.len()), got)
    }

    /// Compares the mixer's context with the formula of the task.
    pub(super) fn check_context(
        &mut self,
        withdrawal: Withdrawal<'_>,
        chain_id: u64,
    ) -> StageResult<()> {
        let data = encode(&format!(
            "{chain_id} {} {}",
            self.mixer,
            withdrawal.payment()
        ));
        let hash = word(&self.chain.keccak(&data)?).unwrap_or_default();
        let expected = Fr::from_be_bytes_mod_order(&hash.to_bytes_be()).into_bigint();

        let got = self.context(withdrawal)?;
        self.compare("the context", expected, got)
    }

    /// Returns an ordinary withdrawal of a new note, whose proof is not valid yet.
    pub(super) fn withdrawal(&mut self) -> Withdrawal<'static> {
        Withdrawal {
            proof: 1,
            root: self.root_after(self.leaves.len()),
            nullifier_hash: self.new_number(),
            recipient: RECIPIENT,
            relayer: RELAYER,
            fee: self.amount / 100,
        }
    }

    /// Makes the proof of `withdrawal` valid, for the context that the mixer computes.
    pub(super) fn prove(&mut self, withdrawal: Withdrawal<'_>) -> StageResult<()> {
        let Withdrawal {
            root,
            nullifier_hash,
            ..
        } = withdrawal;
        let context = self.context(withdrawal)?;
        let arguments = format!(
            "{} [{root},{nullifier_hash},{context}]",
            withdrawal.points()
        );
        self.prepare(&self.verifier.clone(), ANNOUNCE, &arguments)
    }

    /// Calls one of the contracts in `Stages.sol`.
    pub(super) fn prepare(
        &mut self,
        contract: &str,
        function: &str,
        arguments: &str,
    ) -> StageResult<()> {
        let outcome = self.chain.send(&Call::new(contract, function, arguments))?;
        outcome.map(drop).map_err(|reason| {
            Stop::CannotTest(format!(
                "{function} fails: {reason}; restore the starter's Stages.sol"
            ))
        })
    }

    /// Checks that `withdrawal` with a valid proof moves exactly the right sums.
    pub(super) fn pays(&mut self, event: &str, withdrawal: Withdrawal<'_>) -> StageResult<()> {
        self.tell(event);
        self.prove(withdrawal)?;

        let mixer = self.mixer.clone();
        let amount = i128::from(self.amount);
        let fee = i128::from(withdrawal.fee);
        let changes = [
            (
                "the recipient's balance",
                withdrawal.recipient,
                amount - fee,
            ),
            ("the relayer's balance", withdrawal.relayer, fee),
            ("the mixer's balance", &mixer, -amount),
        ];

        // The recipient and the relayer can be the same account.
        let mut expected = BTreeMap::new();
        for (_, address, change) in changes {
            let before = to_element(&self.chain.balance(address)?);
            let balance = expected.entry(address).or_insert(before);
            *balance = *balance + change.into();
        }

        if let Err(reason) = self.withdraw(withdrawal)? {
            return self.fail("the withdrawal succeeds", &reason);
        }
        for (name, address, _) in changes {
            let got = self.chain.balance(address)?;
            self.compare(name, to_word(expected[address]), got)?;
        }
        Ok(())
    }

    /// Checks that `withdrawal` reverts. It does not make the proof valid.
    pub(super) fn refuses(&mut self, event: &str, withdrawal: Withdrawal<'_>) -> StageResult<()> {
        self.tell(event);
        match self.withdraw(withdrawal)? {
            Ok(_) => self.fail("`withdraw` reverts", "it succeeds"),
            Err(_) => Ok(()),
        }
    }

    /// Checks that `withdrawal` reverts, although its proof is valid.
    pub(super) fn refuses_proved(
        &mut self,
        event: &str,
        withdrawal: Withdrawal<'_>,
    ) -> StageResult<()> {
        self.prove(withdrawal)?;
        self.refuses(event, withdrawal)
    }

    fn deposit(&mut self, commitment: Word, value: u64) -> StageResult<Outcome> {
        self.chain.send(&Call {
            from: ACCOUNTS[self.leaves.len() % 2],
            value,
            ..Call::new(&self.mixer, "deposit(uint256)", &commitment.to_string())
        })
    }

    fn withdraw(&mut self, withdrawal: Withdrawal<'_>) -> StageResult<Outcome> {
        // Another proof of the same note comes from another sender.
        self.chain.send(&Call {
            from: ACCOUNTS[if withdrawal.proof == 1 { 2 } else { 0 }],
            ..Call::new(&self.mixer, WITHDRAW, &withdrawal.arguments())
        })
    }

    fn context(&mut self, withdrawal: Withdrawal<'_>) -> StageResult<Word> {
        self.view("context(address,address,uint256)", &withdrawal.payment())
    }

    fn view(&mut self, function: &str, arguments: &str) -> StageResult<Word> {
        let result = self
            .chain
            .view(&Call::new(&self.mixer, function, arguments))?;
        result.or_else(|reason| self.fail(&format!("`{function}` returns a number"), &reason))
    }

    fn compare(&self, name: &str, expected: Word, got: Word) -> StageResult<()> {
        if got == expected {
            return Ok(());
        }
        self.fail(
            &format!("{name} is {expected}"),
            &format!("{name} is {got}"),
        )
    }

    fn fail<T>(&self, expected: &str, got: &str) -> StageResult<T> {
        let hidden = self.timeline.len().saturating_sub(SHOWN_EVENTS);
        let mut timeline = self.timeline[hidden..].to_vec();
        if hidden > 0 {
            let Self { amount, depth, .. } = self;
            timeline.insert(
                0,
                format!("(The last events. The amount is {amount} wei, and the depth is {depth}.)"),
            );
        }

        Err(Stop::from(Failure {
            timeline,
            commands: vec![self.chain.replay()?],
            expected: expected.into(),
            got: got.into(),
            why: self.rule.why.into(),
            hint: self.rule.hint,
        }))
    }
}

/// Returns the directory of the learner's contract, whose program is `target/Mixer.bin`.
pub(super) fn project(trial: &Trial) -> PathBuf {
    let mut path = PathBuf::from(trial.program.command().get_program());
    path.pop();
    path.pop();
    path
}

pub(super) fn to_word(element: Element) -> Word {
    word(&element.to_string()).expect("an element has 254 bits")
}

fn to_element(word: &Word) -> Element {
    Element::from_decimal(&word.to_string()).expect("a word is printed as a decimal number")
}
