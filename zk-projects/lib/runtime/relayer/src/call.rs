//! The four anonymous calls, and how to recognise each one in its contract's events.

use alloy_primitives::{Address, U256};
use alloy_sol_types::SolCall;
use chain::{Event, Transaction};
use serde::{Deserialize, Serialize};
use smart_contracts::abi::{Membership, Mixer, ShieldedToken, Vote};

use crate::EncodedCall;

/// A contract with a function that any account may call for a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `Mixer.withdraw`, which pays a fee in ether.
    Mixer,
    /// `ShieldedToken.transact`, which pays a fee in tokens.
    Token,
    /// `Membership.signal`, which pays no fee.
    Membership,
    /// `Vote.cast`, which pays no fee.
    Vote,
}

/// A call of one of the functions of [`Kind`].
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "EncodedCall", into = "EncodedCall")]
pub(crate) struct Call {
    pub(crate) encoded: EncodedCall,
    function: Function,
}

#[derive(Clone)]
enum Function {
    Withdraw(Mixer::withdrawCall),
    Transact(Box<ShieldedToken::transactCall>),
    Signal(Membership::signalCall),
    Cast(Box<Vote::castCall>),
}

/// The state of a call according to the contract's events.
#[derive(Clone, Copy)]
pub(crate) enum CallState<'e> {
    /// The call's nullifiers are unused, so it may still take effect.
    Open,
    /// The call emitted this event.
    Included(&'e Event),
    /// Another call used one of the nullifiers, and emitted this event.
    Superseded(&'e Event),
}

/// Accepts only the standard encoding, because additional bytes would cost the relayer gas.
fn decode<C: SolCall>(data: &[u8]) -> Option<C> {
    C::abi_decode(data)
        .ok()
        .filter(|call| call.abi_encode() == data)
}

impl TryFrom<EncodedCall> for Call {
    type Error = &'static str;

    fn try_from(encoded: EncodedCall) -> Result<Self, &'static str> {
        let data = &encoded.data;
        let function = decode(data)
            .map(Function::Withdraw)
            .or_else(|| decode(data).map(Box::new).map(Function::Transact))
            .or_else(|| decode(data).map(Function::Signal))
            .or_else(|| decode(data).map(Box::new).map(Function::Cast))
            .ok_or("a relayer sends only calls of withdraw, transact, signal and cast")?;
        Ok(Self { encoded, function })
    }
}

impl From<Call> for EncodedCall {
    fn from(call: Call) -> Self {
        call.encoded
    }
}

impl Call {
    pub(crate) fn to(&self) -> Address {
        self.encoded.to
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.function {
            Function::Withdraw(_) => Kind::Mixer,
            Function::Transact(_) => Kind::Token,
            Function::Signal(_) => Kind::Membership,
            Function::Cast(_) => Kind::Vote,
        }
    }

    /// Returns the call's one or two nullifiers.
    pub(crate) fn nullifiers(&self) -> &[U256] {
        match &self.function {
            Function::Withdraw(call) => std::slice::from_ref(&call.nullifierHash),
            Function::Transact(call) => &call.t.nullifiers,
            Function::Signal(call) => std::slice::from_ref(&call.nullifier),
            Function::Cast(call) => std::slice::from_ref(&call.nullifier),
        }
    }

    /// Returns whether the contract accepts at most one of the two calls.
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        let is_shared = |nullifier| other.nullifiers().contains(nullifier);
        self.to() == other.to() && self.nullifiers().iter().any(is_shared)
    }

    /// Returns the fee that the call pays to `relayer`.
    pub(crate) fn fee_for(&self, relayer: Address) -> u128 {
        match &self.function {
            Function::Withdraw(call) if call.relayer == relayer => call.fee.saturating_to(),
            Function::Transact(call) if call.t.relayer == relayer => call.t.fee.saturating_to(),
            _ => 0,
        }
    }

    /// Returns the account to which the call pays ether.
    pub(crate) fn ether_recipient(&self) -> Option<Address> {
        match &self.function {
            Function::Withdraw(call) => Some(call.recipient),
            _ => None,
        }
    }

    /// Returns the transaction in which a relayer sends the call.
    pub(crate) fn transaction(&self) -> Transaction {
        Transaction {
            what: "a relayed call".to_owned(),
            is_repeatable: true,
            to: Some(self.to()),
            value: U256::ZERO,
            data: self.encoded.data.clone(),
            nonce: None,
        }
    }

    /// Searches `events`, which are all events of the contract, for the call.
    pub(crate) fn state<'e>(&self, events: &'e [Event]) -> CallState<'e> {
        let uses_nullifier = |event| {
            self.nullifier_of(event)
                .is_some_and(|used| self.nullifiers().contains(&used))
        };
        match events.iter().position(uses_nullifier) {
            None => CallState::Open,
            Some(first) if self.emitted(&events[first..]) == Some(true) => {
                CallState::Included(&events[first])
            }
            Some(first) => CallState::Superseded(&events[first]),
        }
    }

    fn nullifier_of(&self, event: &Event) -> Option<U256> {
        let to = self.to();
        Some(match self.kind() {
            Kind::Mixer => event.decode::<Mixer::Withdrawn>(to)?.nullifierHash,
            Kind::Token => event.decode::<ShieldedToken::Spent>(to)?.nullifier,
            Kind::Membership => event.decode::<Membership::Signalled>(to)?.nullifier,
            Kind::Vote => event.decode::<Vote::Cast>(to)?.nullifier,
        })
    }

    /// Returns whether `events` begin with the effects of this call. Ignores the proof, because
    /// anyone can turn a Groth16 proof into another valid one.
    fn emitted(&self, events: &[Event]) -> Option<bool> {
        let to = self.to();
        let first = events.first()?;

        Some(match &self.function {
            Function::Withdraw(call) => {
                let paid = first.decode::<Mixer::Withdrawn>(to)?;
                paid.recipient == call.recipient
                    && paid.relayer == call.relayer
                    && paid.fee == call.fee
            }
            Function::Transact(call) => {
                // The events are `Spent` twice, `NotesCreated` if there are notes, and
                // `TokensMoved`.
                let spent = [
                    self.nullifier_of(first)?,
                    self.nullifier_of(events.get(1)?)?,
                ];
                let notes = events.get(2)?.decode::<ShieldedToken::NotesCreated>(to);
                let moved: ShieldedToken::TokensMoved =
                    events.iter().find_map(|event| event.decode(to))?;

                let transfer = &call.t;
                spent == transfer.nullifiers
                    && notes.is_none_or(|notes| notes.commitments == transfer.commitments)
                    && moved.amountOut == transfer.amountOut
                    && moved.recipient == transfer.recipient
                    && moved.fee == transfer.fee
            }
            Function::Signal(call) => {
                first.decode::<Membership::Signalled>(to)?.message == call.message
            }
            Function::Cast(call) => first.decode::<Vote::Cast>(to)?.ciphertexts == call.ciphertexts,
        })
    }
}
