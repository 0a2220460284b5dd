//! A group on a chain: the contract has its root, and each person's store has its leaves.

use std::fmt;
use std::path::Path;

use alloy_primitives::{Address, B256, Bytes};
use alloy_sol_types::SolValue;
use application::{
    Blueprint, Contract, Error, ListSource, Plan, Profile, Report, Result, RootHistory,
    SMALL_ANONYMITY_SET, TimedProof, export_list, json, notice,
};
use ark_bn254::Fr;
use gadgets::context::keccak;
use gadgets::merkle::Tree;
use relayer::{Included, RouteArgs};
use serde::{Deserialize, Serialize};
use smart_contracts::abi::Membership as abi;
use smart_contracts::contracts::MEMBERSHIP;
use smart_contracts::words::{number, proof_argument, word};
use storage::kvs::LogEngine;

use super::list::{HEADER, List};
use crate::signal::{hash_to_field, scope_of};
use crate::statement::TREE;
use crate::{Group, GroupError, Identity, Membership, Public, PublicMembership};

/// Name of the deployment and of the store.
pub(super) const NAME: &str = "merkle";
/// The folder of the administrator's [`RootHistory`].
const HISTORY: &str = "merkle-list";

/// The public parameters of a group's deployment.
#[derive(Debug, Serialize, Deserialize)]
pub struct Parameters {
    /// The account that decides who is a member.
    pub administrator: Address,
}

impl Parameters {
    /// Name of the group's contract in the deployment.
    pub(super) const CONTRACT: &str = "membership";

    pub(super) fn of_sender(profile: &mut Profile) -> Result<Self> {
        Ok(Self {
            administrator: profile.sender()?,
        })
    }
}

impl Blueprint for Parameters {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = false;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let empty = word(Tree::new(TREE).root());
        let arguments = (plan.verifier::<Membership>()?, self.administrator, empty);
        plan.contract(Self::CONTRACT, MEMBERSHIP, &arguments.abi_encode())?;
        Ok(())
    }
}

impl fmt::Display for Parameters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a group with the administrator {}", self.administrator)
    }
}

/// The meaning of the numbers that are added to a group.
#[derive(Clone, Copy)]
pub(super) enum LeafKind {
    /// The leaf of a member's identity.
    Member,
    /// A public value, whose hash becomes the leaf.
    Value,
}

/// A signal that the contract has accepted.
pub(super) struct SentSignal {
    pub(super) timed: TimedProof,
    pub(super) public: Public,
    pub(super) included: Included,
}

/// The contract of a group, and the leaves of its current root.
pub(super) struct GroupContract<'p> {
    profile: &'p mut Profile,
    contract: Contract,
    group: Group<LogEngine>,
}

impl<'p> GroupContract<'p> {
    /// Opens the group, and imports its leaves from `list`.
    pub(super) fn open(profile: &'p mut Profile, list: Option<&ListSource>) -> Result<Self> {
        let deployment = profile.deployment::<Parameters>(NAME)?;
        let contract = deployment.contract(Parameters::CONTRACT);

        // The contract's root decides who is a member. Other stored leaves come from an `add`
        // that did not finish.
        let root = profile
            .latest()?
            .view(contract.address, &abi::rootCall {})?;
        let group = Group::at_root(profile.store(NAME)?, number(root));

        if let Some(source) = list {
            let list = List::parse(&source.read()?).ok_or_else(|| source.mismatch())?;
            match group.import(&list.leaves, &Vec::from_iter(list.values)) {
                Err(GroupError::WrongList) => return Err(source.mismatch()),
                imported => imported?,
            }
        }

        Ok(Self {
            profile,
            contract,
            group,
        })
    }

    /// Adds leaves to the tree, and stores the new root in the contract.
    pub(super) fn add(self, leaves: &[Fr], kind: LeafKind) -> Result<Report> {
        let mut history = RootHistory::open_to_change(self.profile, HISTORY, self.contract)?;
        let before = self.group.leaves()?;
        let mut group = Group::at_root(self.group.into_engine(), history.newest())
            .with_earlier_roots(history.roots().iter().copied());

        let root = match kind {
            LeafKind::Member => group.add(leaves)?,
            LeafKind::Value => group.add_values(leaves)?,
        };
        let after = group.leaves()?;

        let gas = history.publish(self.profile, root)?;
        if !self.profile.is_built_in() {
            notice("The members need the new list: run `zk-prove merkle export`.");
        }

        let added = after.saturating_sub(before);
        Ok(Report::from_parts(
            format!("Leaves added: {added}, in all: {after} ({gas} gas).\nRoot: {root}"),
            &json!({ "added": added, "leaves": after, "root": root.to_string(), "gas": gas }),
        ))
    }

    /// Writes the leaves into a public file.
    pub(super) fn export(&self, out: &Path) -> Result<Report> {
        RootHistory::open(self.profile, HISTORY, self.contract)?.require_published()?;
        let list = List {
            leaves: self.group.all_leaves()?,
            values: self.group.value_leaves()?.into_iter().collect(),
        };
        export_list(out, HEADER, list.to_string().as_bytes())?;

        let file = out.to_string_lossy();
        let leaves = list.leaves.len();
        Ok(Report::from_parts(
            format!("Leaves in {file}: {leaves}. The file is public; members pass it with --list."),
            &json!({ "file": file, "leaves": leaves }),
        ))
    }

    /// Sends a member's message on the subject `topic`.
    pub(super) fn send(
        &mut self,
        member: &Identity,
        topic: &str,
        message: &str,
        route: &RouteArgs,
    ) -> Result<SentSignal> {
        let topic = keccak(topic.as_bytes());
        let chain = self.profile.latest()?;
        let scope = scope_of(chain.chain_id(), self.contract.address.into_array(), topic);
        let signal = hash_to_field(message.as_bytes());
        let prepared = self.group.prepare_signal(member, scope, signal);
        let (public, private) = prepared.map_err(advice_for_member)?;

        // Search all events, because a question about this nullifier would identify the member.
        let signals = chain.events_of::<abi::Signalled>(self.contract)?;
        let nullifier = word(public.nullifier);
        if let Some(earlier) = signals.iter().find(|event| event.nullifier == nullifier) {
            relayer::settle(self.profile, self.contract)?;
            return Err(Error::new(format_args!(
                "this member has already sent a message on this subject: {:?} is on the chain",
                String::from_utf8_lossy(&earlier.message)
            )));
        }

        let route = route.route(self.profile, self.contract)?;
        let timed = self
            .profile
            .load_prover::<Membership>()?
            .prove(&public, &private)?;

        let call = abi::signalCall {
            proof: proof_argument(&timed.proof),
            provedRoot: word(public.root),
            nullifier,
            topic: B256::from(topic),
            message: Bytes::copy_from_slice(message.as_bytes()),
        };
        let description = format!("the message\n{} {signal}", public.nullifier);
        let included = route.submit(self.profile, &description, self.contract, &call)?;
        Ok(SentSignal {
            timed,
            public,
            included,
        })
    }

    /// Calls [`Self::send`], and reports the result.
    pub(super) fn signal(
        &mut self,
        member: &Identity,
        scope: &str,
        message: &str,
        route: &RouteArgs,
    ) -> Result<Report> {
        let SentSignal {
            timed, included, ..
        } = self.send(member, scope, message, route)?;
        let leaves = self.group.leaves()?;
        let members = self.group.members()?;

        let mut text =
            format!("One of {members} members says {message:?} about {scope:?} ({included}).");
        if members < SMALL_ANONYMITY_SET {
            text += "\nWARNING: the group is so small that an observer can guess the sender.";
        }

        let json = json!({
            "scope": scope, "message": message, "leaves": leaves, "members": members,
            "gas": included.gas,
        });
        Ok(Report::proved(&text, json, &timed))
    }

    /// Lists the messages on the subject `scope`, the oldest first.
    pub(super) fn messages(&mut self, scope: &str) -> Result<Report> {
        relayer::settle(self.profile, self.contract)?;

        let topic = B256::from(keccak(scope.as_bytes()));
        let mut signals = self
            .profile
            .latest()?
            .events_of::<abi::Signalled>(self.contract)?;
        signals.retain(|signal| signal.topic == topic);

        let messages: Vec<_> = signals
            .iter()
            .map(|signal| String::from_utf8_lossy(&signal.message))
            .collect();
        let mut text = format!("Messages about {scope:?}: {}", messages.len());
        text.extend(messages.iter().map(|message| format!("\n  {message:?}")));
        Ok(Report::from_parts(
            text,
            &json!({ "scope": scope, "messages": messages }),
        ))
    }

    /// Proves that a public value is in the tree. Only the position of the value is hidden.
    pub(super) fn prove_value(&self, value: Fr, message: &str) -> Result<Report> {
        let prepared = self
            .group
            .prepare_value_proof(value, hash_to_field(message.as_bytes()));
        let (public, private) = prepared.map_err(advice_for_member)?;

        let loaded = self.profile.load_prover::<PublicMembership>()?;
        let timed = loaded.prove(&public, &private)?;
        let leaves = self.group.leaves()?;

        let text = format!(
            "The value is one of {leaves}, with the message {message:?}. This does not show who proved it: anyone with the list can."
        );
        let json = json!({ "message": message, "leaves": leaves });
        Ok(Report::proved(&text, json, &timed))
    }
}

/// Replaces the advice for lost leaves, which is meant for the administrator.
fn advice_for_member(error: GroupError) -> Error {
    match error {
        GroupError::LeavesLost => Error::new(
            "this directory does not have the group's current list: pass the administrator's file from `zk-prove merkle export` with --list FILE_OR_URL",
        ),
        other => other.into(),
    }
}
