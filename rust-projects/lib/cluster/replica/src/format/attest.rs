//! Attestation for light clients: the replicated state that decides what the servers sign. The
//! crate `attestation` defines the messages, and the caller has the signing key.
//!
//! A client's request for a claim is a log entry. So all servers read the same value at the same
//! index, and sign the same message.
//!
//! The committee follows the voters. Each server registers the address of its key once. When the
//! voters differ from the committee, the state fixes a handover to them, and the members send their
//! signatures to the log. The new committee takes over when a quorum has signed. The signatures
//! stay in the state, so a contract can catch up even after all signers were replaced. A handover
//! never changes, so no member signs two successors of one committee.

use std::collections::{BTreeMap, BTreeSet};

use attestation::{Address, Committee, Handover, Signature, quorum};
use bytes::Bytes;
use raft::{Configuration, NodeId};
use serde::{Deserialize, Serialize};

/// The key under which the state is stored. No user's key begins with this byte.
pub(crate) const STATE_KEY: &[u8] = b"c";
/// Maximum length of an attested key, and of an attested value, in bytes. A contract gets both as
/// arguments.
pub const MAX_ATTESTED_BYTES: usize = 16 << 10;

/// A request about attestation, as a server writes it to the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttestRequest {
    /// Creates a claim about this key.
    Claim(Bytes),
    /// Says that the sending server can sign with the key at this address. A server can never
    /// register another key.
    Register(Address),
    /// Says that the sending server cannot read its registered key.
    KeyLost,
    /// Adds the sending server's signature to the handover from the committee with this epoch. An
    /// invalid signature is ignored.
    Approve(u64, Signature),
}

/// The replicated state of attestation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attestation {
    /// The servers sign claims about the keys that begin with these bytes. `None` while
    /// attestation is off.
    pub prefix: Option<Bytes>,
    /// The id of the cluster, which each signature covers.
    pub cluster: u128,
    /// The address of the key of each server that has registered one.
    pub signers: BTreeMap<NodeId, Address>,
    /// The servers that cannot read their registered keys.
    pub lost_keys: BTreeSet<NodeId>,
    /// The current committee. It has no members until all voters have registered.
    pub committee: Committee,
    /// The handover from the current committee, while it has too few signatures.
    pub pending: Option<Handover>,
    /// The completed handovers, each with the epoch of the committee that has signed it.
    pub handovers: BTreeMap<u64, Handover>,
}

impl Attestation {
    /// Checks that the servers sign claims about `key`.
    ///
    /// # Errors
    /// The message for the client.
    pub fn admit(&self, key: &[u8]) -> Result<(), String> {
        let prefix = self.prefix.as_ref().ok_or(ATTESTATION_IS_OFF)?;
        if key.starts_with(prefix) && key.len() <= MAX_ATTESTED_BYTES {
            return Ok(());
        }

        Err(format!(
            "ERR this cluster attests only keys that begin with '{}' and have up to {MAX_ATTESTED_BYTES} bytes",
            prefix.escape_ascii()
        ))
    }

    /// Returns true if attestation is on, and all voters have registered once.
    pub(crate) fn has_committee(&self) -> bool {
        self.prefix.is_some() && !self.committee.members.is_empty()
    }

    /// Returns the address of a server's key, unless the server has none or has lost it.
    pub(crate) fn key_of(&self, node: NodeId) -> Option<&Address> {
        self.signers
            .get(&node)
            .filter(|_| !self.lost_keys.contains(&node))
    }

    /// Returns whether the committee, and each committee that may follow it, could still sign after
    /// the removal of a voter. `voters` is their number before the removal, and `responding`
    /// are the remaining ones that answer the leader.
    pub(crate) fn survives_removal(&self, voters: usize, responding: &BTreeSet<NodeId>) -> bool {
        if !self.has_committee() {
            return true;
        }

        let signers = || responding.iter().filter_map(|&node| self.key_of(node));
        let pending = self.pending.iter().map(|handover| &handover.members);
        let mut committees = pending.chain([&self.committee.members]);
        signers().count() >= quorum(voters)
            && committees.all(|members| has_quorum(members, signers()))
    }

    /// Adds a member's signature to the pending handover. Ignores an invalid or repeated one.
    pub(crate) fn approve(&mut self, node: NodeId, epoch: u64, signature: Signature) {
        if let (Some(handover), Some(signer)) = (&mut self.pending, self.signers.get(&node))
            && epoch == self.committee.epoch
            && self.committee.members.contains(signer)
            && handover.signatures.iter().all(|(other, _)| other != signer)
            && signature.signer(self.cluster, &handover.message(&self.committee)) == Some(*signer)
        {
            handover.signatures.push((*signer, signature));
        }
    }

    /// Moves the committee towards the voters of `configuration`.
    pub(crate) fn follow(&mut self, configuration: &Configuration) {
        if self.prefix.is_none() || configuration.is_joint() {
            return;
        }

        self.signers
            .retain(|node, _| configuration.members().any(|member| member == *node));
        self.lost_keys
            .retain(|node| self.signers.contains_key(node));

        let needed = quorum(self.committee.members.len());
        if let Some(handover) = self
            .pending
            .take_if(|handover| handover.signatures.len() >= needed)
        {
            let next = self.committee.next(handover.members.clone());
            self.handovers.insert(self.committee.epoch, handover);
            self.committee = next;
        }

        if !has_quorum(&self.committee.members, self.signers.values()) {
            // This committee can never sign again. Begin with a new one, which no contract knows.
            self.committee.members.clear();
            self.pending = None;
        }

        // The voters can form a committee only when each of them has registered a key.
        let addresses = configuration
            .voters
            .iter()
            .map(|node| self.signers.get(node).copied());
        let Some(members) = addresses.collect::<Option<BTreeSet<_>>>() else {
            return;
        };

        if self.committee.members.is_empty() {
            self.committee = self.committee.next(members);
        } else if self.pending.is_none() && members != self.committee.members {
            self.pending = Some(Handover {
                members,
                signatures: Vec::new(),
            });
        }
    }
}

fn has_quorum<'a>(
    members: &BTreeSet<Address>,
    available: impl Iterator<Item = &'a Address>,
) -> bool {
    let available: BTreeSet<_> = available.copied().collect();
    members.intersection(&available).count() >= quorum(members.len())
}

/// The error reply to ATTEST while attestation is off.
pub const ATTESTATION_IS_OFF: &str =
    "ERR attestation is off: turn it on with `kvs-admin cluster attest --prefix PREFIX`";
