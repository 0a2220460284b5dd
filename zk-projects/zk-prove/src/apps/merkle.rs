//! `merkle`: members of a group send messages without showing which member sent them.

use std::fmt;
use std::path::Path;

use alloy_primitives::{Address, B256, Bytes, U256};
use alloy_sol_types::SolValue;
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use gadgets::context::keccak;
use merkle_proof::identity::{number_of, scope_of};
use merkle_proof::{Group, Identity, Membership, Public, PublicMembership, read_leaves};
use serde::Serialize;
use smart_contracts::abi::Membership as contract;
use smart_contracts::contracts::MEMBERSHIP;
use smart_contracts::words::{proof_argument, word};
use storage::Engine;

use super::{DemoReport, milliseconds};
use crate::devnet::{Devnet, OPERATOR};
use crate::error::CliError;
use crate::prover::{LoadedProver, TimedProof};

/// A group of members on the devnet: the members' tree, and the contract that stores the tree's root.
pub(crate) struct GroupContract<'w> {
    devnet: &'w mut Devnet,
    loaded: LoadedProver<Membership>,
    address: Address,
    group: Group<Box<dyn Engine>>,
}

/// The result of creating an identity.
#[derive(Debug, Serialize)]
pub(crate) struct NewMember {
    leaf: String,
}

impl fmt::Display for NewMember {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.leaf)
    }
}

/// The result of adding leaves to the tree.
#[derive(Debug, Serialize)]
pub(crate) struct RootUpdate {
    added: usize,
    leaves: u64,
    root: String,
    gas: u64,
}

impl fmt::Display for RootUpdate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (added, leaves) = (self.added, self.leaves);
        writeln!(
            out,
            "{added} leaves added, {leaves} in all; root {}; {} gas",
            self.root, self.gas
        )
    }
}

/// The result of sending a message, or of proving that a public value is in the tree.
#[derive(Debug, Serialize)]
pub(crate) struct SignalReceipt {
    message: String,
    leaves: u64,
    /// Gas of the contract call. `None` if no contract was called.
    #[serde(skip_serializing_if = "Option::is_none")]
    gas: Option<u64>,
    witness_ms: f64,
    proving_ms: f64,
}

impl fmt::Display for SignalReceipt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (message, leaves) = (self.message.escape_debug(), self.leaves);
        let proving = self.proving_ms;
        match self.gas {
            Some(gas) => writeln!(
                out,
                "one of {leaves} members signals \"{message}\" ({gas} gas); proved in {proving} ms"
            ),
            None => writeln!(
                out,
                "the value is one of {leaves}, with the message \"{message}\"; proved in {proving} ms and verified here. This does not show who proved it: anyone with the list can."
            ),
        }
    }
}

impl<'w> GroupContract<'w> {
    /// Opens the group. The first call creates the proving key and deploys the contracts.
    pub(crate) fn open(devnet: &'w mut Devnet) -> Result<Self, CliError> {
        let loaded = devnet.load_prover()?;
        let verifier = devnet.verifier(&loaded)?;
        let group = Group::new(devnet.shared_store("merkle-proof")?);
        let root = word(group.root()?);
        let address = devnet.contract("membership", || {
            let arguments = (verifier, OPERATOR, root).abi_encode();
            Ok((MEMBERSHIP.creation_code(), arguments))
        })?;
        let mut list = Self {
            devnet,
            loaded,
            address,
            group,
        };
        // The contract has an older root if an earlier command stopped after it had updated the tree.
        let published = list
            .devnet
            .chain()
            .view(OPERATOR, address, &contract::rootCall {})?;
        if published != root {
            list.publish_root(root)?;
        }
        Ok(list)
    }

    /// Stores the tree's root in the contract, and returns the gas of the call.
    fn publish_root(&mut self, root: U256) -> Result<u64, CliError> {
        let call = contract::setRootCall { root_: root };
        self.devnet.call(OPERATOR, self.address, U256::ZERO, &call)
    }

    /// Adds leaves to the tree, and stores the new root in the contract.
    pub(crate) fn build(
        &mut self,
        leaves: &[Fr],
        are_values: bool,
    ) -> Result<RootUpdate, CliError> {
        let root = match are_values {
            true => self.group.add_values(leaves)?,
            false => self.group.add(leaves)?,
        };
        let gas = self.publish_root(word(root))?;
        Ok(RootUpdate {
            added: leaves.len(),
            leaves: self.group.leaves()?,
            root: root.to_string(),
            gas,
        })
    }

    /// Creates the proof for a member's message on the subject `topic`.
    pub(crate) fn prove(
        &self,
        member: &Identity,
        topic: &str,
        message: &str,
    ) -> Result<(TimedProof, Public), CliError> {
        let topic = keccak(topic.as_bytes());
        let chain_id = self.devnet.chain().chain_id();
        let scope = scope_of(chain_id, self.address.into_array(), topic);
        let (public, private) =
            self.group
                .prepare_signal(member, scope, number_of(message.as_bytes()))?;
        Ok((self.loaded.prove(&public, &private)?, public))
    }

    /// Sends a message and its proof to the contract, and returns the gas of the call.
    pub(crate) fn send(
        &mut self,
        topic: &str,
        message: &str,
        (timed, public): &(TimedProof, Public),
    ) -> Result<u64, CliError> {
        let call = contract::signalCall {
            proof: proof_argument(&timed.proof),
            nullifier: word(public.nullifier),
            topic: B256::from(keccak(topic.as_bytes())),
            message: Bytes::copy_from_slice(message.as_bytes()),
        };
        self.devnet.call(OPERATOR, self.address, U256::ZERO, &call)
    }

    /// Creates the proof for a member's message, and sends both to the contract.
    pub(crate) fn signal(
        &mut self,
        member: &Identity,
        topic: &str,
        message: &str,
    ) -> Result<SignalReceipt, CliError> {
        let proved = self.prove(member, topic, message)?;
        let gas = self.send(topic, message, &proved)?;
        self.receipt(message, &proved.0, Some(gas))
    }

    /// Proves that a public value is in the tree. Only the position of the value is hidden.
    pub(crate) fn prove_value(
        &mut self,
        value: Fr,
        message: &str,
    ) -> Result<SignalReceipt, CliError> {
        let loaded = self.devnet.load_prover::<PublicMembership>()?;
        let (public, private) = self
            .group
            .prepare_value_proof(value, number_of(message.as_bytes()))?;
        let timed = loaded.prove(&public, &private)?;
        self.receipt(message, &timed, None)
    }

    fn receipt(
        &self,
        message: &str,
        timed: &TimedProof,
        gas: Option<u64>,
    ) -> Result<SignalReceipt, CliError> {
        Ok(SignalReceipt {
            message: message.to_owned(),
            leaves: self.group.leaves()?,
            gas,
            witness_ms: milliseconds(timed.witness),
            proving_ms: milliseconds(timed.proving),
        })
    }
}

/// Creates an identity, and saves its secret in a new file of mode 0600.
pub(crate) fn new_member(path: &Path) -> Result<NewMember, CliError> {
    let member = Identity::random(&mut OsRng);
    secrets::write_new(path, member.to_text().as_bytes())?;
    Ok(NewMember {
        leaf: member.leaf().to_string(),
    })
}

/// Reads the leaves in a file.
pub(crate) fn leaves_of(path: &Path) -> Result<Vec<Fr>, CliError> {
    let bytes = crate::paths::read(path)?;
    let text = std::str::from_utf8(&bytes).map_err(|_| CliError::NotText(path.to_owned()))?;
    read_leaves(text).map_err(CliError::file(path))
}

/// Creates a group of ten members, and sends a message from one of them. The contract must refuse two attacks: a second message on the same
/// subject, and reuse of the proof for a different message.
pub(crate) fn demo(devnet: &mut Devnet, _: &Path) -> Result<DemoReport, CliError> {
    let members: Vec<Identity> = (0..10).map(|_| Identity::random(&mut OsRng)).collect();
    let leaves: Vec<Fr> = members.iter().map(Identity::leaf).collect();
    let mut list = GroupContract::open(devnet)?;
    let built = list.build(&leaves, false)?;
    let proved = list.prove(&members[7], "budget", "yes")?;
    let mut shown = DemoReport::new(&list.loaded, &proved.0)?;
    let other = list.send("budget", "no", &proved);
    let gas = list.send("budget", "yes", &proved)?;
    let again = list.signal(&members[7], "budget", "yes, twice");
    shown.accepted = true;
    shown.attack("change the vote of a copied proof", &other);
    shown.attack("vote twice", &again);
    shown.gas("setRoot", built.gas);
    shown.gas("signal", gas);
    Ok(shown)
}
