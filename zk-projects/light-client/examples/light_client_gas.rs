//! Prints the README's table: the gas of a claim with plain signatures, and with a proof.

use std::error::Error;

use alloy_primitives::{Address, B256, U256, keccak256};
use alloy_sol_types::{SolValue, sol};
use attestation::{Claim, Committee, SigningKey};
use k256::ecdsa;
use light_client::calls;
use light_client::statement::{QuorumOf, inputs};
use smart_contracts::abi::LightClient;
use smart_contracts::contracts::{LIGHT_CLIENT, PLAIN_LIGHT_CLIENT};
use smart_contracts::evm::Evm;
use testkit::contract::{ALICE, ContractFixture, NOW_S};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const CLUSTER: u128 = u128::MAX;

sol! {
    interface Plain {
        function digest(uint64 index, uint64 timeMs, bytes32 keyHash, bytes32 valueHash) returns (bytes32);
        function store((uint64, uint64, bytes, bool, bytes) claim, address[] members, bytes32[2][] signatures);
    }
}

fn main() -> Result<()> {
    println!("| signers | gas with plain signatures | gas with a proof | constraints |");
    println!("|---|---:|---:|---:|");
    print_row::<3>()?;
    print_row::<7>()?;
    print_row::<64>()
}

fn print_row<const SIGNERS: usize>() -> Result<()> {
    let size = QuorumOf::<SIGNERS>::MAX_MEMBERS;
    let keys = Vec::from_iter((0..size).map(|node| SigningKey::derive(&node.to_be_bytes())));
    let committee = Committee::default().next(keys.iter().map(SigningKey::address).collect());

    let claim = Claim {
        epoch: committee.epoch,
        index: 5,
        time_ms: NOW_S * 1000,
        key: "orders/17".into(),
        value: Some("paid".into()),
    };
    let message = claim.message(&committee);
    let signatures = keys.iter().map(|key| key.sign(CLUSTER, &message));
    let (public, private) = inputs(CLUSTER, &committee, &message, signatures);
    let constraints =
        proof::circuit::constraints::<QuorumOf<SIGNERS>>(&public, &private)?.constraints();

    let fixture = ContractFixture::<QuorumOf<SIGNERS>>::create();
    let mut chain = fixture.chain();
    let arguments = calls::creation(fixture.verifier(), CLUSTER, &committee);
    let contract = chain.deploy(ALICE, &LIGHT_CLIENT.creation_code(), &arguments)?;

    let call = calls::store(&claim, fixture.prove(&public, &private));
    let proved = chain.call(ALICE, contract.created, U256::ZERO, &call)?.gas;
    let plain = plain_gas(&mut chain, call.claim, SIGNERS, size)?;
    println!("| {SIGNERS} of {size} | {plain} | {proved} | {constraints} |");
    Ok(())
}

/// Returns the gas of a claim that `signers` of `size` members have signed with ECDSA.
fn plain_gas(
    chain: &mut Evm,
    claim: LightClient::Claim,
    signers: usize,
    size: usize,
) -> Result<u64> {
    let mut keys = Vec::new();
    let mut members = Vec::new();
    for node in 0..size {
        let key = ecdsa::SigningKey::from_slice(keccak256(node.to_be_bytes()).as_slice())
            .map_err(|error| error.to_string())?;
        let point = key.verifying_key().to_sec1_point(false);
        members.push(Address::from_raw_public_key(&point.as_bytes()[1..]));
        keys.push(key);
    }

    let arguments = (CLUSTER, members.clone()).abi_encode_params();
    let contract = chain.deploy(ALICE, &PLAIN_LIGHT_CLIENT.creation_code(), &arguments)?;

    let digest = Plain::digestCall {
        index: claim.index,
        timeMs: claim.timeMs,
        keyHash: keccak256(&claim.key),
        valueHash: keccak256(&claim.value),
    };
    let digest = chain.view(ALICE, contract.created, &digest)?;

    let mut signatures = vec![[B256::ZERO; 2]; size];
    for (key, place) in keys.iter().zip(&mut signatures).take(signers) {
        let (signature, recovery) = key.sign_prehash_recoverable(digest.as_slice());
        let (r, mut s) = signature.split_bytes();
        // The highest bit of s carries the parity of y (EIP-2098).
        s[0] |= u8::from(recovery.is_y_odd()) << 7;
        *place = [r, s].map(|half| B256::from_slice(&half));
    }

    let call = Plain::storeCall {
        claim: claim.into(),
        members,
        signatures,
    };
    Ok(chain.call(ALICE, contract.created, U256::ZERO, &call)?.gas)
}
