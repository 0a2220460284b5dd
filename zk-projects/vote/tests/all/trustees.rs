//! Tests of the trustees' joint key.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::babyjubjub::{G, Point, ProjectivePoint};
use vote::trustee::{Committee, Dealing, TrusteeError, TrusteeKey, interpolate};

pub(crate) fn keys(count: u8) -> Vec<TrusteeKey> {
    let random = &mut StdRng::seed_from_u64(1);
    (0..count).map(|_| TrusteeKey::random(random)).collect()
}

fn deal(keys: &[TrusteeKey], threshold: u8) -> (Committee, Vec<Dealing>) {
    let encryption_keys = keys.iter().map(TrusteeKey::encryption_key).collect();
    let committee = Committee {
        scope: Fr::from(5),
        threshold,
        encryption_keys,
    };
    let dealings = keys
        .iter()
        .map(|key| key.deal(&committee).unwrap().0)
        .collect();
    (committee, dealings)
}

#[test]
#[ignore = "slow"]
fn every_subset_of_the_threshold_size_has_the_key() {
    for (count, threshold) in [(1, 1), (3, 1), (3, 3), (5, 3), (7, 4)] {
        let keys = keys(count);
        let (committee, dealings) = deal(&keys, threshold);
        let joint: ProjectivePoint = dealings
            .iter()
            .map(|dealing| dealing.value_at(0).unwrap())
            .sum();
        let shares = keys
            .iter()
            .map(|key| Point::from(G * *key.share(&committee, &dealings).unwrap()));
        let shares: Vec<(u8, Point)> = (1..).zip(shares).collect();
        for subset in 1..1_u32 << count {
            let chosen: Vec<_> = shares
                .iter()
                .copied()
                .filter(|(number, _)| subset >> (number - 1) & 1 == 1)
                .collect();
            assert_eq!(
                interpolate(&chosen) == joint,
                chosen.len() >= threshold.into(),
                "{subset:b} of {count}"
            );
        }
    }
}

#[test]
fn trustee_names_the_sender_of_a_wrong_share() {
    let keys = keys(3);
    let (committee, mut dealings) = deal(&keys, 2);
    assert_eq!(
        keys[0].share(&committee, &dealings[..2]),
        Err(TrusteeError::Incomplete)
    );
    dealings[1].encrypted_shares[0] += Fr::from(1);
    assert_eq!(
        keys[0].share(&committee, &dealings),
        Err(TrusteeError::Dishonest(2))
    );
    assert!(keys[2].share(&committee, &dealings).is_ok());
}

#[test]
fn only_a_trustee_can_sign_its_dealing() {
    let keys = keys(3);
    let (committee, dealings) = deal(&keys[..2], 2);
    assert!(dealings[0].is_signed(&committee, 1) && dealings[1].is_signed(&committee, 2));
    assert!(
        [0, 2, 3]
            .iter()
            .all(|number| !dealings[0].is_signed(&committee, *number))
    );
    let (_, organisers) = deal(&[keys[2].clone(), keys[1].clone()], 2);
    assert!(!organisers[0].is_signed(&committee, 1));
    let mut changed = dealings[0].clone();
    changed.coefficients[1] = organisers[0].coefficients[1];
    assert!(!changed.is_signed(&committee, 1));
}

/// Otherwise a committee of attackers on a fork of the chain could learn the polynomial.
#[test]
fn polynomial_depends_on_the_other_trustees() {
    let keys = keys(3);
    assert_ne!(
        deal(&keys, 2).1[0].coefficients,
        deal(&keys[..2], 2).1[0].coefficients
    );
}
