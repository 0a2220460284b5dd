//! Sends true and forged messages to the learner's light client, and checks its verdicts.

use serde::Deserialize;
use serde_json::{Value, json};
use simulation::Random;

use super::chain::{Header, Validator, random_hash, validators_hash};
use crate::{Failure, JsonLines, Rule, StageResult, Stop, Trial};

/// A message with a new header.
#[derive(Clone)]
pub(super) struct Update {
    pub header: Header,
    pub validators: Vec<Validator>,
    pub votes: Vec<Vote>,
}

#[derive(Clone)]
pub(super) struct Vote {
    /// A position in the list of validators.
    signer: u64,
    pub signature: String,
}

impl Vote {
    /// Returns a vote with the same signature, in the name of `signer`.
    pub(super) fn with_signer(&self, signer: u64) -> Self {
        let signature = self.signature.clone();
        Self { signer, signature }
    }
}

/// The decision of a correct light client about a message.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Verdict {
    Accepted,
    Refused,
}

#[derive(Deserialize)]
struct Answer {
    accepted: bool,
    reason: Option<String>,
}

pub(super) struct Relayer {
    pub random: Random,
    /// The header that a correct light client trusts.
    pub trusted: Header,
    program: JsonLines,
    /// The messages since the last `trust`.
    timeline: Vec<String>,
}

impl Relayer {
    pub(super) fn start(trial: &Trial) -> StageResult<Self> {
        Ok(Self {
            random: Random::new(1),
            trusted: Header::default(),
            program: JsonLines::start(trial, "messages")?,
            timeline: Vec::new(),
        })
    }

    /// Returns validators with new keys.
    pub(super) fn validators(&mut self, stakes: &[u64]) -> Vec<Validator> {
        let validator = |stake: &u64| Validator::new(&mut self.random, *stake);
        stakes.iter().map(validator).collect()
    }

    /// Starts a new chain, and returns its validators.
    pub(super) fn trust(&mut self, stakes: &[u64]) -> StageResult<Vec<Validator>> {
        let validators = self.validators(stakes);
        let header = Header {
            chain: self.random.between(1, 1000),
            height: self.random.between(10, 1000),
            state: random_hash(&mut self.random),
            next_validators: validators_hash(&validators),
        };
        self.trust_header(header)?;
        Ok(validators)
    }

    /// Lets the client start again with this header.
    pub(super) fn trust_header(&mut self, header: Header) -> StageResult<()> {
        self.trusted = header;
        let Header { chain, height, .. } = header;
        self.timeline = vec![format!("trust chain {chain} at height {height}")];
        let message = json!({"message": "trust", "header": self.trusted.to_json()});
        self.program.ask::<Value>(&message).map(drop)
    }

    /// Returns a header that follows the trusted one, and keeps its validators.
    pub(super) fn next_header(&mut self) -> Header {
        Header {
            height: self.trusted.height + 1,
            state: random_hash(&mut self.random),
            ..self.trusted
        }
    }

    /// Returns an update with a valid vote for each position in `signers`.
    pub(super) fn signed_by(
        &mut self,
        header: Header,
        set: &[Validator],
        signers: &[u64],
    ) -> Update {
        let vote = |&signer: &u64| Vote {
            signer,
            signature: set[signer as usize].sign(&mut self.random, &header),
        };
        Update {
            header,
            validators: set.to_vec(),
            votes: signers.iter().map(vote).collect(),
        }
    }

    /// Returns an update with the votes of all validators.
    pub(super) fn signed(&mut self, header: Header, set: &[Validator]) -> Update {
        self.signed_by(header, set, &Vec::from_iter(0..set.len() as u64))
    }

    pub(super) fn accepts(
        &mut self,
        update: &Update,
        reason: &str,
        rule: &Rule,
    ) -> StageResult<()> {
        self.trusted = update.header;
        self.update(update, Verdict::Accepted, reason, rule)
    }

    pub(super) fn refuses(
        &mut self,
        update: &Update,
        reason: &str,
        rule: &Rule,
    ) -> StageResult<()> {
        self.update(update, Verdict::Refused, reason, rule)
    }

    fn update(
        &mut self,
        update: &Update,
        expected: Verdict,
        reason: &str,
        rule: &Rule,
    ) -> StageResult<()> {
        let Update {
            header,
            validators,
            votes,
        } = update;
        let vote = |vote: &Vote| json!({"signer": vote.signer, "signature": vote.signature});
        let message = json!({
            "message": "update",
            "header": header.to_json(),
            "validators": Vec::from_iter(validators.iter().map(Validator::to_json)),
            "votes": Vec::from_iter(votes.iter().map(vote)),
        });

        let summary = format!(
            "update of chain {} to height {}, stakes {:?}, signers {:?}",
            header.chain,
            header.height,
            Vec::from_iter(validators.iter().map(|validator| validator.stake)),
            Vec::from_iter(votes.iter().map(|vote| vote.signer)),
        );
        self.check(&message, &summary, expected, reason, rule)
    }

    /// Sends a message, and checks the verdict. `reason` says why the message is true or false.
    pub(super) fn check(
        &mut self,
        message: &Value,
        summary: &str,
        expected: Verdict,
        reason: &str,
        rule: &Rule,
    ) -> StageResult<()> {
        let is_true = expected == Verdict::Accepted;
        let answer: Answer = self.program.ask(message)?;
        let word = |is_accepted| if is_accepted { "accepted" } else { "refused" };
        let got = word(answer.accepted);
        self.timeline.push(format!("{summary}: {got}"));
        if answer.accepted == is_true {
            return Ok(());
        }

        let given_reason = answer.reason.map(|reason| format!(": {reason}"));
        Err(Stop::from(Failure {
            timeline: self.timeline[self.timeline.len().saturating_sub(8)..].to_vec(),
            commands: vec!["tail -n 1 messages.jsonl".into(), self.program.replay()],
            expected: format!("{}: {reason}", word(is_true)),
            got: format!("{got}{}", given_reason.unwrap_or_default()),
            why: rule.why.into(),
            hint: rule.hint,
        }))
    }
}
