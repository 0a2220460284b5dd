//! Finds two secrets for one public key.
//!
//! The generator of Baby Jubjub has the order l, a number of 251 bits. So the secrets `s` and `s +
//! l` have the same key, and the keys of `s` and `l - s` have the same coordinate y. That is a
//! fault if another public signal, such as a nullifier, tells the two secrets apart. The same holds
//! for a key that ignores some bits of its secret.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::Field;
use num_bigint::BigUint;

use super::comparisons::Comparisons;
use super::flow::Flow;
use crate::report::{Change, Finding, FindingKind};
use crate::search::{Search, WORK_NEAR};
use crate::system::ranges::signed;
use crate::uniqueness::curve::ORDER;

/// Number of bits of l.
const ORDER_BITS: usize = 251;
/// Number of bits from which a private number is taken for a secret.
const SECRET_BITS: usize = 128;
/// Number of bits with which each number is less than the modulus.
const FIELD_BITS: u64 = 253;
/// Number of bits from which a value is taken for a key or a hash.
const RANDOM_BITS: u64 = 200;

const PLUS_ORDER: &str = "the secrets s and s + l, where l is the order of Baby Jubjub's subgroup, have the same key but give different public signals, such as two nullifiers: check that the secret is less than l";
const NEGATED: &str = "the secrets s and l - s, where l is the order of Baby Jubjub's subgroup, have keys with the same y but give different public signals, such as two nullifiers: use both coordinates of the key";
const TRUNCATED: &str = "one public signal, such as a key, ignores a bit of this secret on which another one depends, such as a nullifier: compute both from the same bits";

/// Tries the second secrets for each private number that is split into enough bits.
pub(crate) fn second_secrets(
    flow: &Flow<'_>,
    comparisons: &Comparisons<'_>,
    search: &mut Search<'_>,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (secret, relation) in comparisons.split_secrets(ORDER_BITS) {
        findings.extend(second_secret(flow, search, secret, relation));
    }
    for (secret, relation) in comparisons.split_secrets(SECRET_BITS) {
        if let Some(changes) = with_ignored_bit(flow, search, secret) {
            let kind = FindingKind::SecondSecret;
            let finding = Finding::new(kind, vec![secret], vec![relation], TRUNCATED);
            findings.push(search.with_witnesses(finding, changes));
        }
    }
    findings
}

/// Flips the lowest and the highest bit of `secret`. Returns the witness of one of them if it
/// changes some, but not all, of the public hashes that the other one changes.
fn with_ignored_bit(flow: &Flow<'_>, search: &mut Search<'_>, secret: u32) -> Option<Vec<Change>> {
    let bound = flow.analysis.facts.bound(secret);
    let bits = bound.map_or(FIELD_BITS, |bound| bound.bits().clamp(1, FIELD_BITS));
    let old = BigUint::from(search.value(secret));

    search.solver.allow_work(WORK_NEAR);
    let mut flip =
        |bit: u64| search.with_value(secret, (&old ^ (BigUint::from(1_u8) << bit)).into());
    let high = flip(bits - 1)?;
    let low = flip(0)?;

    let public = |changes: &[Change]| {
        let visible = changes
            .iter()
            .filter(|it| flow.analysis.system.is_public(it.wire));
        BTreeSet::from_iter(visible.filter(|it| is_random(it)).map(|it| it.wire))
    };
    let keeps_key = |changes: &[Change], other: &[Change]| {
        let is_kept = |wire: &u32| changes.iter().all(|it| it.wire != *wire);
        !public(changes).is_disjoint(&public(other)) && public(other).iter().any(is_kept)
    };
    if keeps_key(&high, &low) {
        return Some(high);
    }
    keeps_key(&low, &high).then_some(low)
}

fn second_secret(
    flow: &Flow<'_>,
    search: &mut Search<'_>,
    secret: u32,
    relation: u32,
) -> Option<Finding> {
    let system = &flow.analysis.system;
    search.solver.allow_work(WORK_NEAR);
    let old = search.value(secret);

    // A key stays although an unrelated secret changes it. If the circuit refuses that secret, for
    // example because the key is signed, a key stays although a hash that it comes from changes.
    let unrelated = search.with_value(secret, old + Fr::ONE);
    let keeps_key = |changes: &[Change], may_be_key: &dyn Fn(u32) -> bool| {
        let is_kept = |wire| changes.binary_search_by_key(&wire, |it| it.wire).is_err();
        let is_kept_key = |wire| may_be_key(wire) && is_kept(wire);
        let is_changed_hash = |wire: u32| flow.is_hash[wire as usize] && !is_kept(wire);
        match &unrelated {
            Some(all) => all.iter().any(|it| is_kept_key(it.wire) && is_random(it)),
            None => (0..system.own_wires)
                .any(|it| is_kept_key(it) && flow.sources(it).any(is_changed_hash)),
        }
    };
    let is_visible = |change: &Change| system.is_public(change.wire) && is_random(change);
    let finding = |text| {
        Finding::new(
            FindingKind::SecondSecret,
            vec![secret],
            vec![relation],
            text,
        )
    };

    let is_key = |wire: u32| wire < system.inputs.end || flow.is_hash[wire as usize];
    for second in [old + ORDER, old - ORDER] {
        if let Some(changes) = search.with_value(secret, second)
            && keeps_key(&changes, &is_key)
            && changes.iter().any(is_visible)
        {
            return Some(search.with_witnesses(finding(PLUS_ORDER), changes));
        }
    }

    // `l - s` always keeps y. That matters only if the verifier sees y or its hash, but not x.
    let changes = search.with_value(secret, ORDER - old)?;
    let shows_x = changes.iter().any(|it| is_visible(it) && it.to == -it.from);
    let is_fault = !shows_x
        && keeps_key(&changes, &|wire| system.is_public(wire))
        && changes.iter().any(is_visible);
    is_fault.then(|| search.with_witnesses(finding(NEGATED), changes))
}

fn is_random(change: &Change) -> bool {
    signed(change.to - change.from).bits() >= RANDOM_BITS
}
