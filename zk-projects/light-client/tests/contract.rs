//! Tests of `LightClient.sol` and `RootImporter.sol`, with keys in place of nodes.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

use alloy_primitives::{Address, B256, U256, keccak256};
use alloy_sol_types::{SolCall, SolValue};
use attestation::{Claim, Committee, Handover, Hash, Signature, SigningKey, quorum};
use light_client::calls;
use smart_contracts::abi::{LightClient, RootImporter, Roots};
use smart_contracts::contracts::{LIGHT_CLIENT, ROOT_IMPORTER};
use smart_contracts::evm::{Block, CallError, Evm, assert_reverts};

const CLUSTER: u128 = 0x9c0f_77b1_03d2_5e6a_1234_5678_9abc_def0;
const SENDER: Address = Address::repeat_byte(7);

struct Fixture {
    chain: Evm,
    contract: Address,
    committee: Committee,
}

fn key(node: u8) -> SigningKey {
    SigningKey::derive(&[node])
}

fn sign(nodes: impl Iterator<Item = u8>, message: &Hash) -> Vec<(attestation::Address, Signature)> {
    nodes
        .map(key)
        .map(|key| (key.address(), key.sign(CLUSTER, message)))
        .collect()
}

fn claim(index: u64, value: Option<&[u8]>) -> Claim {
    Claim {
        epoch: 1,
        index,
        time_ms: 1_800_000_000_000,
        key: "orders/17".into(),
        value: value.map(|value| value.to_vec().into()),
    }
}

impl Fixture {
    /// Deploys a contract whose committee is the nodes below `nodes`.
    fn new(nodes: u8) -> Self {
        let committee =
            Committee::default().next((0..nodes).map(|node| key(node).address()).collect());
        let mut chain = Evm::new(
            1,
            Block {
                number: 1,
                timestamp: 1_800_000_000,
            },
        );
        let created = chain.deploy(
            SENDER,
            &LIGHT_CLIENT.creation_code(),
            &calls::creation(CLUSTER, &committee),
        );
        let contract = created.unwrap().created;
        Self {
            chain,
            contract,
            committee,
        }
    }

    fn signed(&self, claim: &Claim, nodes: impl Iterator<Item = u8>) -> LightClient::storeCall {
        calls::store(
            claim,
            &self.committee,
            &sign(nodes, &claim.message(&self.committee)),
        )
    }

    fn handover(
        &self,
        to: impl Iterator<Item = u8>,
        signers: impl Iterator<Item = u8>,
    ) -> LightClient::followCall {
        let mut handover = Handover {
            members: to.map(|node| key(node).address()).collect(),
            signatures: Vec::new(),
        };
        handover.signatures = sign(signers, &handover.message(&self.committee));
        calls::follow(&handover, &self.committee)
    }

    /// Sends a transaction, and returns its gas.
    fn send(&mut self, call: &impl SolCall) -> Result<u64, CallError> {
        let receipt = self.chain.call(SENDER, self.contract, U256::ZERO, call)?;
        self.committee =
            calls::current_committee(&(&self.chain).into(), self.contract.into()).unwrap();
        Ok(receipt.gas)
    }

    fn stored(&self) -> (B256, u64) {
        let call = LightClient::entriesCall {
            keyHash: keccak256("orders/17"),
        };
        let entry = self.chain.view(SENDER, self.contract, &call).unwrap();
        (entry.valueHash, entry.index)
    }
}

#[test]
fn more_than_two_thirds_must_sign() {
    for (nodes, needed) in [(1, 1), (2, 2), (3, 3), (4, 3), (5, 4), (6, 5), (7, 5)] {
        assert_eq!(quorum(nodes.into()), usize::from(needed));
        let (mut it, claim) = (Fixture::new(nodes), claim(5, Some(b"paid")));
        assert_reverts(
            it.send(&it.signed(&claim, 1..needed)),
            &LightClient::TooFewSignatures,
        );
        assert_reverts(
            it.send(&it.handover(9..10, 1..needed)),
            &LightClient::TooFewSignatures,
        );
        it.send(&it.signed(&claim, 0..needed)).unwrap();
        assert_eq!(it.stored(), (keccak256("paid"), 5));
    }
}

#[test]
fn each_part_of_a_claim_is_signed() {
    let mut it = Fixture::new(3);
    let honest = it.signed(&claim(5, Some(b"")), 0..3);
    let changes: [fn(&mut LightClient::storeCall); 9] = [
        |call| call.claim.index += 1,
        |call| call.claim.timeMs += 1,
        |call| call.claim.key = "orders/18".into(),
        |call| call.claim.value = "paid".into(),
        |call| call.claim.exists = false,
        |call| call.signatures[0] = call.signatures[1],
        |call| call.signatures[0][1][0] ^= 0x80,
        |call| call.signatures[0][1] = B256::ZERO,
        |call| call.signatures.push(call.signatures[0]),
    ];
    for change in changes {
        let mut forged = honest.clone();
        change(&mut forged);
        assert_reverts(it.send(&forged), &LightClient::WrongSignature);
    }
    let arguments = calls::creation(CLUSTER + 1, &it.committee);
    let restored = it
        .chain
        .deploy(SENDER, &LIGHT_CLIENT.creation_code(), &arguments)
        .unwrap()
        .created;
    assert_reverts(
        it.chain.call(SENDER, restored, U256::ZERO, &honest),
        &LightClient::WrongSignature,
    );
    it.send(&honest).unwrap();
}

#[test]
fn deleted_key_has_no_value_and_does_not_return() {
    let mut it = Fixture::new(3);
    let mut deleted = it.signed(&claim(6, None), 0..3);
    it.send(&deleted).unwrap();
    assert_eq!(it.stored(), (B256::ZERO, 6));
    assert_reverts(it.send(&deleted), &LightClient::NotNewer);
    assert_reverts(
        it.send(&it.signed(&claim(5, Some(b"paid")), 0..3)),
        &LightClient::NotNewer,
    );
    deleted.claim.value = "paid".into();
    assert_reverts(it.send(&deleted), &LightClient::InvalidClaim);
}

#[test]
fn only_the_current_committee_counts() {
    let mut it = Fixture::new(3);
    let (mut old, away) = (
        it.signed(&claim(5, Some(b"paid")), 0..3),
        it.handover(3..6, 0..3),
    );
    let mut other = away.clone();
    other.members.pop();
    assert_reverts(it.send(&other), &LightClient::WrongSignature);
    it.send(&away).unwrap();
    assert_reverts(it.send(&old), &LightClient::WrongCommittee);
    // The same nodes return in a later epoch. Their old signatures stay invalid.
    it.send(&it.handover(0..3, 3..6)).unwrap();
    assert_reverts(it.send(&away), &LightClient::WrongCommittee);
    old.committee.epoch = it.committee.epoch;
    assert_reverts(it.send(&old), &LightClient::WrongSignature);
    it.send(&it.signed(&claim(5, Some(b"paid")), 0..3)).unwrap();
}

#[test]
fn committee_has_different_members_and_none_is_zero() {
    let mut it = Fixture::new(1);
    for members in [vec![], vec![Address::ZERO], vec![SENDER, SENDER]] {
        let arguments = (CLUSTER, LightClient::Committee { epoch: 1, members }).abi_encode_params();
        assert_reverts(
            it.chain
                .deploy(SENDER, &LIGHT_CLIENT.creation_code(), &arguments),
            &LightClient::InvalidCommittee,
        );
    }
    assert_reverts(
        it.send(&it.handover(0..0, 0..1)),
        &LightClient::InvalidCommittee,
    );
}

#[test]
fn root_in_the_cluster_becomes_the_root_of_a_list() {
    let (mut it, [first, second]) = (Fixture::new(3), [11, 12].map(U256::from));
    it.send(&it.signed(&claim(5, Some(&first.abi_encode())), 0..3))
        .unwrap();
    let mut deploy = |root: U256| {
        let arguments = (it.contract, keccak256("orders/17"), root).abi_encode();
        it.chain
            .deploy(SENDER, &ROOT_IMPORTER.creation_code(), &arguments)
    };
    assert_reverts(deploy(second), &RootImporter::NotTheStoredRoot);
    let importer = deploy(first).unwrap().created;
    let update = RootImporter::updateCall { root: second };
    assert_reverts(
        it.chain.call(SENDER, importer, U256::ZERO, &update),
        &RootImporter::NotTheStoredRoot,
    );
    it.send(&it.signed(&claim(6, Some(&second.abi_encode())), 0..3))
        .unwrap();
    it.chain
        .call(SENDER, importer, U256::ZERO, &update)
        .unwrap();
    let list = it
        .chain
        .view(SENDER, importer, &RootImporter::listCall {})
        .unwrap();
    assert_eq!(
        it.chain.view(SENDER, list, &Roots::rootCall {}).unwrap(),
        second
    );
    it.chain.skip_time(601);
    assert_reverts(
        it.chain.call(SENDER, importer, U256::ZERO, &update),
        &RootImporter::ClaimTooOld,
    );
}

#[test]
fn gas_is_that_of_the_readme() {
    let readme = include_str!("../README.md");
    let rows = [(3, 32), (5, 32), (7, 32), (5, 1024)].map(|(nodes, bytes)| {
        let mut it = Fixture::new(nodes);
        let store = it
            .send(&it.signed(&claim(5_000_000, Some(&vec![b'x'; bytes])), 0..nodes))
            .unwrap();
        let follow = it.send(&it.handover(0..nodes + 1, 0..nodes)).unwrap();
        let [store, follow] =
            [store, follow].map(|gas| format!("{},{:03}", gas / 1000, gas % 1000));
        format!(
            "| {} of {nodes} | {bytes} | {store} | {follow} |\n",
            quorum(nodes.into())
        )
    });
    assert!(
        readme.contains(&rows.concat()),
        "README.md must contain\n{}",
        rows.concat()
    );
}
