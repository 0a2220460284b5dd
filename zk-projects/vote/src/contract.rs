//! The calls of `Vote.sol`, and the record that its events contain.

use alloy_primitives::{Address, U256};
use alloy_sol_types::{SolEvent, SolValue};
use chain::{Contract, Event, Snapshot};
use proof::payload::Payload;
use proof::solidity::proof_words;
use proof::verify::Proof;
use smart_contracts::abi::Vote;
use smart_contracts::words::{number, word};

use crate::record::{Cast, Proved, Record, Share};
use crate::trustee::Dealing;
use crate::{ballot, decryption};

/// The state of a vote, from the events of its contract.
#[derive(Debug, Clone)]
pub struct Published {
    /// The arguments of the constructor.
    pub setup: Vote::Setup,
    /// The values that determine the result.
    pub record: Record,
    /// The end of the vote in seconds since 1970; `None` until all trustees have confirmed.
    pub end: Option<u64>,
    /// The number of the block with `close`; `None` before it.
    pub closed_in: Option<u64>,
}

impl Published {
    /// Reads the events of a contract. Returns `None` if there is no such vote at this block.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    pub fn read(chain: &Snapshot, contract: Contract) -> Result<Option<Self>, chain::Error> {
        let events = chain.events(contract)?;
        Ok(Self::from_events(
            chain.chain_id(),
            contract.address,
            &events,
        ))
    }

    pub(crate) fn from_events(chain_id: u64, contract: Address, events: &[Event]) -> Option<Self> {
        let setup = decoded::<Vote::Created>(events).next()?.setup;

        let mut joined: Vec<Vote::Joined> = decoded(events).collect();
        joined.sort_by_key(|event| event.number);
        let mut shared: Vec<Vote::Shared> = decoded(events).collect();
        shared.sort_by_key(|event| event.number);
        let counts = decoded::<Vote::Result>(events).flat_map(|event| event.counts);

        let record = Record {
            chain_id,
            contract: contract.into_array(),
            question: setup.question.clone(),
            options: setup.options.clone(),
            root: number(setup.root),
            voters: setup.voters,
            threshold: setup.threshold,
            trustees: setup
                .encryptionKeys
                .iter()
                .map(|key| key.map(number))
                .collect(),
            dealings: joined.into_iter().map(dealing).collect(),
            ballots: decoded(events).map(|event| ballot(&event)).collect(),
            shares: shared.iter().map(share).collect(),
            counts: counts.map(|count| count.saturating_to()).collect(),
        };

        let opened = decoded::<Vote::Opened>(events).next();
        let closed = events
            .iter()
            .find(|event| event.decode::<Vote::Closed>(contract).is_some());
        Some(Self {
            setup,
            record,
            end: opened.map(|event| event.end.saturating_to()),
            closed_in: closed.map(|event| event.block),
        })
    }

    /// Returns for how many seconds after `now` a ballot can still arrive, or `None` if none can.
    #[must_use]
    pub fn open_for(&self, now: u64) -> Option<u64> {
        let seconds = self.end?.saturating_sub(now);
        let is_complete = self.record.ballots.len() >= self.record.voters as usize;
        (seconds > 0 && !is_complete && self.closed_in.is_none()).then_some(seconds)
    }

    /// Returns the dealings of the trustees that have joined.
    #[must_use]
    pub fn dealings(&self) -> Vec<Dealing> {
        self.record
            .dealings
            .iter()
            .map(|dealing| dealing.values.clone())
            .collect()
    }

    /// Returns the call that publishes `counts`, with the first `threshold` shares.
    #[must_use]
    pub fn tally_call(&self, counts: &[u64]) -> Vote::tallyCall {
        let shares = self.record.shares.iter().take(self.setup.threshold.into());
        let shares = shares.map(|Proved { values, .. }| Vote::Share {
            trustee: self.setup.trustees[usize::from(values.trustee) - 1],
            points: std::array::from_fn(|index| word(values.points.as_flattened()[index])),
        });
        Vote::tallyCall {
            claimed: counts.iter().copied().map(U256::from).collect(),
            shares: shares.collect(),
        }
    }
}

fn decoded<E: SolEvent>(events: &[Event]) -> impl Iterator<Item = E> {
    events
        .iter()
        .filter_map(|event| event.decode(event.log.address))
}

fn dealing(event: Vote::Joined) -> Proved<Dealing> {
    let values = Dealing {
        coefficients: event
            .coefficients
            .iter()
            .map(|point| point.map(number))
            .collect(),
        encrypted_shares: event.encryptedShares.into_iter().map(number).collect(),
        signature: event.signature.map(number),
    };
    Proved {
        values,
        proof: event.proof.abi_encode(),
    }
}

fn ballot(event: &Vote::Cast) -> Proved<Cast> {
    let values = Cast {
        nullifier: number(event.nullifier),
        ciphertexts: event.ciphertexts.map(number),
    };
    Proved {
        values,
        proof: event.proof.abi_encode(),
    }
}

fn share(event: &Vote::Shared) -> Proved<Share> {
    let [x0, y0, x1, y1] = event.points.map(number);
    let values = Share {
        trustee: event.number,
        points: [[x0, y0], [x1, y1]],
    };
    Proved {
        values,
        proof: event.proof.abi_encode(),
    }
}

/// Returns the call with which a trustee joins.
#[must_use]
pub fn join_call(dealing: &Dealing, public: Payload, proof: &Proof) -> Vote::joinCall {
    Vote::joinCall {
        proof: proof_words(proof).map(U256::from_be_bytes),
        commitment: word(public.commitment),
        own: dealing
            .coefficients
            .iter()
            .map(|point| point.map(word))
            .collect(),
        encryptedShares: dealing.encrypted_shares.iter().copied().map(word).collect(),
        signature: dealing.signature.map(word),
    }
}

/// Returns the call that casts a ballot.
#[must_use]
pub fn cast_call(private: &ballot::Private, proof: &Proof) -> Vote::castCall {
    Vote::castCall {
        proof: proof_words(proof).map(U256::from_be_bytes),
        commitment: word(private.public().commitment),
        nullifier: word(private.nullifier()),
        ciphertexts: private.ciphertexts().map(word),
    }
}

/// Returns the call that publishes a trustee's share of the decryption.
#[must_use]
pub fn share_call(private: &decryption::Private, proof: &Proof) -> Vote::shareCall {
    let words = private.words();
    Vote::shareCall {
        proof: proof_words(proof).map(U256::from_be_bytes),
        commitment: word(Payload::of(&words).commitment),
        // Skip the first word of the payload, which is the context.
        values: std::array::from_fn(|index| word(words[1 + index])),
    }
}
