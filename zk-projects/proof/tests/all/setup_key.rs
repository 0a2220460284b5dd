//! Ceremonies of keys: valid keys are accepted, and every change of a key is detected.

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::Field;
use ark_poly::EvaluationDomain;
use curves::Curve;
use proof::files::zkey;
use proof::key::{Ceremony, Contribution};
use proof::setup::verify::InvalidKey::{self, Differs};
use proof::setup::verify::Problem;
use proof::setup::{SetupError, circuit, contribute, verify};
use ptau::ceremony::{CeremonyError, Quiet};
use ptau::powers;
use ptau::source::Source;

use super::E;
use super::ceremony::{
    Fr, G1Affine, Ptau, double, file_of, g1_has_cofactor, leave_subgroup, outside_of_subgroup,
    prepared, seeded,
};
use super::common::{ProvingKey, R1cs, constraints, golden, key, powers_of_tau};

/// The circuit, powers and key of `multiplier`, with the contributions of a person and of a beacon.
struct Multiplier {
    r1cs: R1cs,
    ptau: Vec<u8>,
    key: ProvingKey,
}

impl Multiplier {
    fn new() -> Self {
        Self {
            r1cs: constraints("multiplier"),
            ptau: powers_of_tau(),
            key: key("multiplier"),
        }
    }

    fn verify(&self, key: &ProvingKey) -> Result<(), InvalidKey> {
        let ptau = Ptau::parse(&self.ptau).unwrap();
        verify::verify(key, &self.r1cs, &ptau, &mut seeded(1), &Quiet)
    }

    fn changed(&self, change: impl FnOnce(&mut ProvingKey)) -> Result<(), InvalidKey> {
        let mut key = self.key.clone();
        change(&mut key);
        assert_ne!(key, self.key);
        self.verify(&key)
    }

    /// Changes a contribution of the key. Returns the error with which `verify` refuses the key,
    /// and the number of the contribution that the error names.
    fn contribution_changed(
        &self,
        index: usize,
        change: impl FnOnce(&mut Contribution<E>),
    ) -> (usize, Problem) {
        match self.changed(|key| change(&mut key.ceremony.contributions[index])) {
            Err(InvalidKey::Contribution { number, problem }) => (number, problem),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn snarkjs_key_is_accepted_only_after_a_contribution() {
    let multiplier = Multiplier::new();
    assert_eq!(multiplier.verify(&multiplier.key), Ok(()));
    let contributed = zkey::read_for::<E>(&golden("multiplier", "contributed.zkey")).unwrap();
    assert_eq!(multiplier.verify(&contributed), Ok(()));
    let fresh = zkey::read_for::<E>(&golden("multiplier", "fresh.zkey")).unwrap();
    assert_eq!(multiplier.verify(&fresh), Err(InvalidKey::NoContribution));
}

#[test]
fn our_contribution_to_a_key_of_snarkjs_is_accepted() {
    let multiplier = Multiplier::new();
    let ptau = Ptau::parse(&multiplier.ptau).unwrap();
    let start = circuit::initial_zkey(&multiplier.r1cs, &ptau).unwrap();
    for mut key in [start, multiplier.key.clone()] {
        contribute::contribute(&mut key, Some("somebody"), &mut seeded(2)).unwrap();
        contribute::contribute(&mut key, None, &mut seeded(3)).unwrap();
        contribute::beacon(&mut key, None, &[7; 255], 10, &Quiet).unwrap();
        assert_eq!(multiplier.verify(&key), Ok(()));
    }
}

#[test]
fn a_key_of_another_circuit_or_of_other_powers_is_refused() {
    let mut multiplier = Multiplier::new();
    let sizes = Differs("a size in the header");
    assert_eq!(multiplier.verify(&key("ranges")), Err(sizes));

    let mut powers = powers::new::<E>(6).unwrap();
    powers::contribute(&mut powers, None, &mut seeded(4), &Quiet).unwrap();
    let plain = file_of(&powers);
    let prepared = prepared(&plain);
    multiplier.ptau = plain;
    let not_prepared = InvalidKey::Start(SetupError::NotPrepared);
    assert_eq!(multiplier.verify(&multiplier.key), Err(not_prepared));

    multiplier.ptau = prepared;
    let alpha = Differs("alpha in G1");
    assert_eq!(multiplier.verify(&multiplier.key), Err(alpha));
}

#[test]
fn setup_fails_with_too_few_powers_of_tau() {
    let ptau = prepared(&file_of(&powers::new::<E>(2).unwrap()));
    let ptau = Ptau::parse(&ptau).unwrap();
    let too_small = SetupError::PowersTooSmall {
        needed: 5,
        found: 2,
        curve: E::NAME,
    };
    let start = circuit::initial_zkey(&constraints("ranges"), &ptau);
    assert_eq!(start, Err(too_small));
}

#[test]
fn a_key_with_any_of_its_points_or_sizes_changed_is_refused() {
    type Change = fn(&mut ProvingKey);
    let multiplier = Multiplier::new();
    let size = "a size in the header";
    let changes: [(&str, Change); 8] = [
        ("alpha in G1", |it| double(&mut it.verifying.alpha_g1)),
        ("beta in G2", |it| double(&mut it.verifying.beta_g2)),
        ("gamma in G2", |it| double(&mut it.verifying.gamma_g2)),
        ("beta in G1", |it| double(&mut it.beta_g1)),
        (size, |it| it.wires += 1),
        (size, |it| it.domain_size *= 2),
        (size, |it| it.h_g1.truncate(1)),
        (size, |it| it.l_g1.push(G1Affine::identity())),
    ];
    for (part, change) in changes {
        assert_eq!(multiplier.changed(change), Err(Differs(part)));
    }

    let delta_g1 = multiplier.changed(|it| double(&mut it.delta_g1));
    assert_eq!(delta_g1, Err(InvalidKey::DeltaG1));
    for delta in [multiplier.key.verifying.gamma_g2, outside_of_subgroup()] {
        let delta_g2 = multiplier.changed(|it| it.verifying.delta_g2 = delta);
        assert_eq!(delta_g2, Err(InvalidKey::DeltaG2));
    }
}

#[test]
#[ignore = "slow"]
fn key_is_refused_if_any_listed_point_changes() {
    type List = fn(&mut ProvingKey) -> &mut Vec<G1Affine>;
    let multiplier = Multiplier::new();
    let lists: [(InvalidKey, List); 5] = [
        (Differs("the commitment of a public input"), |key| {
            &mut key.verifying.ic
        }),
        (Differs("A in G1"), |key| &mut key.a_g1),
        (Differs("B in G1"), |key| &mut key.b_g1),
        (InvalidKey::NotOverDelta("L"), |key| &mut key.l_g1),
        (InvalidKey::NotOverDelta("H"), |key| &mut key.h_g1),
    ];
    for (error, list) in lists {
        for index in 0..list(&mut multiplier.key.clone()).len() {
            let other = G1Affine::generator();
            let result = multiplier.changed(|key| list(key)[index] = other);
            assert_eq!(result, Err(error.clone()), "{index}");
        }
    }

    for index in 0..multiplier.key.b_g2.len() {
        let other = multiplier.key.verifying.beta_g2;
        let result = multiplier.changed(|key| key.b_g2[index] = other);
        assert_eq!(result, Err(Differs("B in G2")), "{index}");
    }

    for index in 0..multiplier.key.coefficients.len() {
        let result = multiplier.changed(|key| key.coefficients[index].value += Fr::ONE);
        assert_eq!(result, Err(Differs("a coefficient")), "{index}");
    }
}

#[test]
fn h_may_differ_only_in_the_degree_that_no_quotient_has() {
    let multiplier = Multiplier::new();
    let size = multiplier.key.h_g1.len();
    let domain = curves::fft::domain::<Fr>(size);

    for degree in 0..size {
        // This error shifts a proof by a multiple of the quotient's coefficient of that degree.
        let result = multiplier.changed(|key| {
            for (index, point) in key.h_g1.iter_mut().enumerate() {
                let error = G1Affine::generator() * domain.element(index * (size - degree));
                *point = (error + *point).into_affine();
            }
        });
        assert_eq!(result.is_ok(), degree == size - 1, "{degree}");
    }
}

/// Changes each value that the transcript of a contribution depends on (bug class Z13 in
/// `docs/internals/bug-classes.md`).
#[test]
fn contribution_cannot_be_moved_to_another_ceremony() {
    let multiplier = Multiplier::new();
    let first = |change: fn(&mut Contribution<E>)| multiplier.contribution_changed(0, change);
    let own = (1, Problem::Transcript);
    assert_eq!(first(|it| double(&mut it.g1_s)), own);
    assert_eq!(first(|it| double(&mut it.g1_sx)), own);
    assert_eq!(first(|it| it.transcript[0] ^= 1), own);
    assert_eq!(first(|it| double(&mut it.g2_spx)), (1, Problem::Proof));
    let outside = first(|it| it.g2_spx = outside_of_subgroup());
    assert_eq!(outside, (1, Problem::Subgroup));
    assert_eq!(first(|it| double(&mut it.delta_after)), (1, Problem::Delta));

    // Without the first contribution, the transcript of the second contribution is wrong.
    let histories: [fn(&mut Ceremony<E>); 3] = [
        |ceremony| ceremony.circuit_hash[63] ^= 1,
        |ceremony| drop(ceremony.contributions.remove(0)),
        |ceremony| ceremony.contributions.swap(0, 1),
    ];
    for change in histories {
        let number = 1;
        let problem = Problem::Transcript;
        let result = multiplier.changed(|key| change(&mut key.ceremony));
        assert_eq!(result, Err(InvalidKey::Contribution { number, problem }));
    }

    let cut = multiplier.changed(|key| drop(key.ceremony.contributions.pop()));
    assert_eq!(cut, Err(InvalidKey::DeltaG1));
}

#[test]
fn contribution_to_a_key_must_match_its_beacon_value() {
    fn beacon(contribution: &mut Contribution<E>) -> (&mut u32, &mut Vec<u8>) {
        match &mut contribution.source {
            Source::Beacon {
                iterations_log2,
                value,
                ..
            } => (iterations_log2, value),
            Source::Person { .. } => panic!("the second contribution is a beacon"),
        }
    }
    let multiplier = Multiplier::new();
    let second = |change: fn(&mut Contribution<E>)| multiplier.contribution_changed(1, change);
    assert_eq!(second(|it| *beacon(it).0 += 1), (2, Problem::Beacon));
    assert_eq!(second(|it| beacon(it).1[0] ^= 1), (2, Problem::Beacon));

    let iterations_log2 = 63;
    let refused = Problem::BeaconParameters(CeremonyError::BeaconIterations { iterations_log2 });
    assert_eq!(second(|it| *beacon(it).0 = 63), (2, refused));
    let refused = Problem::BeaconParameters(CeremonyError::BeaconValue);
    assert_eq!(second(|it| beacon(it).1.clear()), (2, refused));

    // Mark a person's contribution as a beacon.
    let first = multiplier.contribution_changed(0, |it| {
        it.source = multiplier.key.ceremony.contributions[1].source.clone();
    });
    assert_eq!(first, (1, Problem::Beacon));
}

#[test]
fn contribution_with_oversized_name_or_beacon_is_refused() {
    let key = key("multiplier");
    let mut changed = key.clone();
    let long = "x".repeat(65);
    let refused = contribute::contribute(&mut changed, Some(&long), &mut seeded(5));
    assert_eq!(refused, Err(CeremonyError::Name));
    let refused = contribute::beacon(&mut changed, Some(&long), &[1], 10, &Quiet);
    assert_eq!(refused, Err(CeremonyError::Name));

    for value in [vec![], vec![1; 256]] {
        let refused = contribute::beacon(&mut changed, None, &value, 10, &Quiet);
        assert_eq!(refused, Err(CeremonyError::BeaconValue));
    }
    for iterations_log2 in [0, 9, 41, u32::MAX] {
        let refused = contribute::beacon(&mut changed, None, &[1], iterations_log2, &Quiet);
        let error = CeremonyError::BeaconIterations { iterations_log2 };
        assert_eq!(refused, Err(error));
    }

    assert_eq!(changed, key);
}

/// The pairings of the verification do not notice such a part.
#[test]
fn key_with_a_part_of_small_order_is_refused_and_gets_no_contribution() {
    let multiplier = Multiplier::new();
    let in_g1: [fn(&mut ProvingKey); 3] = [
        |key| leave_subgroup(&mut key.l_g1[1]),
        |key| leave_subgroup(&mut key.h_g1[0]),
        |key| {
            leave_subgroup(&mut key.delta_g1);
            key.ceremony.contributions[1].delta_after = key.delta_g1;
        },
    ];
    let mut changes = Vec::from_iter(in_g1.into_iter().filter(|_| g1_has_cofactor()));
    changes.push(|key| leave_subgroup(&mut key.verifying.delta_g2));

    for change in changes {
        let error = multiplier.changed(change).unwrap_err();
        let is_named = error == InvalidKey::DeltaG2 || error.to_string().contains("subgroup");
        assert!(is_named, "{error}");

        let mut key = multiplier.key.clone();
        change(&mut key);
        let refused = contribute::contribute(&mut key, None, &mut seeded(1));
        assert_eq!(refused, Err(CeremonyError::Subgroup));
    }
}
