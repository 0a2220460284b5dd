//! Tests of `LightClient.sol` and `RootImporter.sol`, with real proofs.

use std::ops::Range;
use std::sync::LazyLock;

use alloy_primitives::{Address, B256, Bytes, U256, keccak256};
use alloy_sol_types::{SolCall, SolValue};
use attestation::{Claim, Handover, Hash};
use light_client::calls;
use smart_contracts::abi::{LightClient, RootImporter, Roots};
use smart_contracts::contracts::{LIGHT_CLIENT, ROOT_IMPORTER};
use smart_contracts::evm::{CallError, Evm, assert_reverts};
use testkit::contract::{ALICE, ContractFixture, NOW_S, assert_gas, is_rejected};

use crate::{CLUSTER, Small, committee, signed};

static FIXTURE: LazyLock<ContractFixture<Small>> = LazyLock::new(ContractFixture::create);
/// A valid call for a new contract.
static PAID: LazyLock<LightClient::storeCall> = LazyLock::new(|| store(&claim(5, Some(b"paid"))));
/// The members of a new contract's committee, whose epoch is 1.
const FIRST_MEMBERS: Range<u8> = 0..3;

fn claim(index: u64, value: Option<&[u8]>) -> Claim {
    Claim {
        epoch: 1,
        index,
        time_ms: NOW_S * 1000,
        key: "orders/17".into(),
        value: value.map(|value| value.to_vec().into()),
    }
}

/// Proves that a committee of exactly these nodes has signed.
fn prove(message: &Hash, nodes: Range<u8>) -> Bytes {
    let (public, private) = signed(&committee(1, nodes.clone()), message, nodes);
    FIXTURE.prove(&public, &private)
}

fn store(claim: &Claim) -> LightClient::storeCall {
    calls::store(
        claim,
        prove(&claim.message(&committee(1, FIRST_MEMBERS)), FIRST_MEMBERS),
    )
}

fn handover(epoch: u64, from: Range<u8>, to: Range<u8>) -> LightClient::followCall {
    let next = committee(epoch + 1, to);
    let handover = Handover {
        members: next.members.clone(),
        signatures: Vec::new(),
    };
    let message = handover.message(&committee(epoch, from.clone()));
    calls::follow(&next, prove(&message, from))
}

struct Deployed {
    chain: Evm,
    contract: Address,
}

impl Deployed {
    fn new(cluster: u128) -> Self {
        let mut chain = FIXTURE.chain();
        let arguments = calls::creation(FIXTURE.verifier(), cluster, &committee(1, FIRST_MEMBERS));
        let receipt = chain.deploy(ALICE, &LIGHT_CLIENT.creation_code(), &arguments);
        let contract = receipt.unwrap().created;
        Self { chain, contract }
    }

    /// Sends a transaction, and returns its gas.
    fn send(&mut self, call: &impl SolCall) -> Result<u64, CallError> {
        Ok(self.chain.call(ALICE, self.contract, U256::ZERO, call)?.gas)
    }

    fn stored(&self) -> (B256, u64) {
        let call = LightClient::entriesCall {
            keyHash: keccak256("orders/17"),
        };
        let entry = self.chain.view(ALICE, self.contract, &call).unwrap();
        (entry.valueHash, entry.index)
    }
}

#[test]
fn proof_covers_each_part_of_a_claim() {
    let mut client = Deployed::new(CLUSTER);
    let changes: [fn(&mut LightClient::Claim); 4] = [
        |claim| claim.index += 1,
        |claim| claim.timeMs += 1,
        |claim| claim.key = "orders/18".into(),
        |claim| claim.value = "open".into(),
    ];
    for change in changes {
        let mut forged = PAID.clone();
        change(&mut forged.claim);
        assert!(is_rejected(client.send(&forged)));
    }

    assert_gas(client.send(&*PAID).unwrap(), 280_700);
    assert_eq!(client.stored(), (keccak256("paid"), 5));
}

#[test]
fn proof_of_another_cluster_is_refused() {
    assert!(is_rejected(Deployed::new(CLUSTER + 1).send(&*PAID)));
}

#[test]
fn too_few_signers_cannot_pose_as_the_committee() {
    let claim = claim(5, Some(b"paid"));
    let proof = prove(&claim.message(&committee(1, FIRST_MEMBERS)), 0..2);
    assert!(is_rejected(
        Deployed::new(CLUSTER).send(&calls::store(&claim, proof))
    ));
}

#[test]
fn deleted_key_has_no_value_and_does_not_return() {
    let mut client = Deployed::new(CLUSTER);
    let mut deleted = store(&claim(6, None));
    client.send(&deleted).unwrap();
    assert_eq!(client.stored(), (B256::ZERO, 6));

    assert_reverts(client.send(&deleted), &LightClient::NotNewer);
    assert_reverts(client.send(&*PAID), &LightClient::NotNewer);

    // The proof of a deletion proves neither an empty value nor any other.
    let mut empty = deleted.clone();
    empty.claim.exists = true;
    assert!(is_rejected(client.send(&empty)));
    deleted.claim.value = "paid".into();
    assert_reverts(client.send(&deleted), &LightClient::InvalidClaim);
}

#[test]
#[ignore = "slow"]
fn only_the_current_committee_counts() {
    let mut client = Deployed::new(CLUSTER);
    let away = handover(1, FIRST_MEMBERS, 3..6);
    let elsewhere = calls::follow(&committee(2, 3..5), away.proof.clone());
    assert!(is_rejected(client.send(&elsewhere)));

    assert_gas(client.send(&away).unwrap(), 237_700);
    assert!(is_rejected(client.send(&*PAID)));

    // The replaced nodes sign the message of their successors.
    let claim = claim(5, Some(b"paid"));
    let proof = prove(&claim.message(&committee(2, 3..6)), FIRST_MEMBERS);
    assert!(is_rejected(client.send(&calls::store(&claim, proof))));

    // They return in a later epoch. Their old proofs stay invalid.
    client.send(&handover(2, 3..6, FIRST_MEMBERS)).unwrap();
    assert!(is_rejected(client.send(&away)));
    assert!(is_rejected(client.send(&*PAID)));
}

#[test]
fn committee_that_could_never_sign_is_refused() {
    for hash in [U256::ZERO, U256::MAX] {
        let arguments = (FIXTURE.verifier(), CLUSTER, 1_u64, hash).abi_encode();
        let created = FIXTURE
            .chain()
            .deploy(ALICE, &LIGHT_CLIENT.creation_code(), &arguments);
        assert_reverts(created, &LightClient::InvalidCommittee);
    }
}

#[test]
#[ignore = "slow"]
fn root_in_the_cluster_becomes_the_root_of_a_list() {
    let mut client = Deployed::new(CLUSTER);
    let [first, second] = [11, 12].map(U256::from);
    client
        .send(&store(&claim(5, Some(&first.abi_encode()))))
        .unwrap();

    let mut deploy = |root: U256| {
        let arguments = (client.contract, keccak256("orders/17"), root).abi_encode();
        client
            .chain
            .deploy(ALICE, &ROOT_IMPORTER.creation_code(), &arguments)
    };
    assert_reverts(deploy(second), &RootImporter::NotTheStoredRoot);
    let importer = deploy(first).unwrap().created;

    // The importer accepts the second root only after the light client has stored it.
    let update = RootImporter::updateCall { root: second };
    assert_reverts(
        client.chain.call(ALICE, importer, U256::ZERO, &update),
        &RootImporter::NotTheStoredRoot,
    );
    client
        .send(&store(&claim(6, Some(&second.abi_encode()))))
        .unwrap();
    client
        .chain
        .call(ALICE, importer, U256::ZERO, &update)
        .unwrap();
    let list = client
        .chain
        .view(ALICE, importer, &RootImporter::listCall {})
        .unwrap();
    assert_eq!(
        client.chain.view(ALICE, list, &Roots::rootCall {}).unwrap(),
        second
    );

    client.chain.skip_time(601);
    assert_reverts(
        client.chain.call(ALICE, importer, U256::ZERO, &update),
        &RootImporter::ClaimTooOld,
    );
}
