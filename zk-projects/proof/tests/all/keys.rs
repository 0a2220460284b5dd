//! Keys that must not be used. Each test changes a valid key.

use ark_ec::pairing::Pairing;
use ark_ec::{AffineRepr, CurveGroup};
use curves::encoding::EncodingError;
use proof::files::{json, zkey};
use proof::key::Element::{self, Alpha, Beta, Delta, Gamma};
use proof::key::KeyError::{self, Identity, KnownSecret, Shape};
use proof::key::{Coefficient, ReadError, ShapeError, VerifyingKey};
use proof::prove::{ProveError, Prover};
use proof::verify::Verifier;

use super::E;
use super::ceremony::{
    Fr, G1Affine, G2Affine, g1_has_cofactor, leave_subgroup, outside_of_subgroup,
};
use super::common::{Proof, ProvingKey, golden, key, witness};
use super::prove::{bytes_of, prove_from_bytes};

/// Checks that the key can neither prove nor verify, and is not exported.
fn assert_refused(key: &ProvingKey, error: &KeyError) {
    assert_cannot_prove(key, error);
    assert_eq!(Verifier::new(key.verifying.clone()).unwrap_err(), *error);
    assert_eq!(
        json::write_verifying_key(&key.verifying).unwrap_err(),
        *error
    );
}

/// Changes the verification key of a valid proving key, and checks that the result is refused
/// everywhere.
fn assert_change_refused(error: &KeyError, change: impl FnOnce(&mut VerifyingKey<E>)) {
    let mut key = key("ranges");
    change(&mut key.verifying);
    assert_refused(&key, error);
}

/// Changes a valid proving key, and checks that the result cannot prove.
fn cannot_prove(error: &KeyError, change: impl FnOnce(&mut ProvingKey)) {
    let mut key = key("ranges");
    change(&mut key);
    assert_cannot_prove(&key, error);
}

/// Checks that the key is refused in memory, and as a file.
fn assert_cannot_prove(key: &ProvingKey, error: &KeyError) {
    assert_eq!(Prover::new(key.clone()).unwrap_err(), *error);
    let bytes = bytes_of(key);
    let expected =
        zkey::read_for::<E>(&bytes).map_or_else(ReadError::Format, |_| error.clone().into());
    let result = prove_from_bytes(&bytes, &witness("ranges"));
    assert_eq!(result, Err(ProveError::Key(expected)));
}

/// Anyone can forge proofs for a key without a contribution (bug class Z1 in
/// `docs/internals/bug-classes.md`).
#[test]
fn key_without_contribution_allows_forgeries_and_is_refused() {
    let fresh = zkey::read_for::<E>(&golden("ranges", "fresh.zkey")).unwrap();
    let key = &fresh.verifying;
    let inputs = [1_u64, 666, 667].map(Fr::from);
    let sum = key
        .ic
        .iter()
        .zip(inputs)
        .fold(G1Affine::zero().into_group(), |sum, (point, input)| {
            sum + *point * input
        });
    let forged = Proof {
        a: key.alpha_g1,
        b: key.beta_g2,
        c: (-sum).into_affine(),
    };
    let left = E::pairing(forged.a, forged.b);
    let right = E::multi_pairing(
        [key.alpha_g1, sum.into_affine(), forged.c],
        [key.beta_g2, key.gamma_g2, key.delta_g2],
    );
    assert_eq!(
        left, right,
        "the verifier's equation holds for arbitrary inputs"
    );
    assert_refused(&fresh, &KeyError::GammaEqualsDelta);
}

#[test]
fn key_with_gamma_equal_to_delta_is_refused() {
    assert_change_refused(&KeyError::GammaEqualsDelta, |key| {
        key.gamma_g2 = key.delta_g2;
    });
}

#[test]
fn key_with_related_secrets_is_refused() {
    use KeyError::{KnownSecret, RelatedSecrets};
    let twice = |point: G2Affine| (point + point).into_affine();
    assert_change_refused(&KnownSecret(Delta), |key| key.delta_g2 = -key.gamma_g2);
    assert_change_refused(&RelatedSecrets(Delta, Gamma), |key| {
        key.gamma_g2 = -key.delta_g2;
    });
    assert_change_refused(&RelatedSecrets(Delta, Gamma), |key| {
        key.gamma_g2 = twice(key.delta_g2);
    });
    assert_change_refused(&RelatedSecrets(Beta, Gamma), |key| {
        key.gamma_g2 = key.beta_g2;
    });
    assert_change_refused(&RelatedSecrets(Beta, Delta), |key| {
        key.beta_g2 = -twice(key.delta_g2);
    });
}

#[test]
fn key_with_a_point_at_infinity_is_refused() {
    assert_change_refused(&Identity(Alpha), |key| key.alpha_g1 = G1Affine::zero());
    assert_change_refused(&Identity(Beta), |key| key.beta_g2 = G2Affine::zero());
    assert_change_refused(&Identity(Gamma), |key| key.gamma_g2 = G2Affine::zero());
    assert_change_refused(&Identity(Delta), |key| key.delta_g2 = G2Affine::zero());
}

/// If the point of an input were the identity, the input could have any value (bug class Z11 in
/// `docs/internals/bug-classes.md`).
#[test]
fn key_with_the_identity_as_an_input_point_is_refused() {
    for index in 0..3 {
        let error = Identity(Element::Input(index));
        assert_change_refused(&error, |key| key.ic[index] = G1Affine::zero());
    }
    assert_change_refused(&Shape(ShapeError::NoConstant), |key| key.ic.clear());
}

/// The setup adds a row for each input. Without this row, an unused input could have any value (bug
/// class Z11 in `docs/internals/bug-classes.md`).
#[test]
fn prover_refuses_a_key_without_rows_for_its_public_inputs() {
    let changes: [fn(&mut Vec<Coefficient<Fr>>); 5] = [
        |terms| terms.truncate(terms.len() - 1),
        Vec::clear,
        |terms| terms.last_mut().unwrap().value = Fr::from(2),
        |terms| terms.last_mut().unwrap().wire = 1,
        |terms| terms[0].constraint = terms.last().unwrap().constraint,
    ];
    for change in changes {
        let error = Shape(ShapeError::PublicRows);
        cannot_prove(&error, |key| change(&mut key.coefficients));
    }
}

#[test]
fn key_with_a_secret_equal_to_one_is_refused() {
    let one = G2Affine::generator();
    assert_change_refused(&KnownSecret(Alpha), |key| {
        key.alpha_g1 = G1Affine::generator();
    });
    assert_change_refused(&KnownSecret(Beta), |key| key.beta_g2 = one);
    assert_change_refused(&KnownSecret(Delta), |key| {
        key.gamma_g2 = (one * Fr::from(2)).into_affine();
        key.delta_g2 = one;
    });
}

#[test]
fn prover_refuses_a_key_with_different_secrets_in_g1_and_g2() {
    let twice = |point: G1Affine| (point * Fr::from(2)).into_affine();
    cannot_prove(&KeyError::Differs(Delta), |key| {
        key.delta_g1 = twice(key.delta_g1);
        key.ceremony.contributions.last_mut().unwrap().delta_after = key.delta_g1;
    });
    cannot_prove(&KeyError::Differs(Beta), |key| {
        key.beta_g1 = twice(key.beta_g1);
    });
}

#[test]
fn prover_refuses_a_key_without_its_last_contribution() {
    cannot_prove(&KeyError::NoContribution, |key| {
        key.ceremony.contributions.clear();
    });
    cannot_prove(&KeyError::ForeignContribution, |key| {
        key.ceremony.contributions.pop();
    });
}

/// Pairings must not be computed with points off the curve or outside the subgroup (bug class Z12
/// in `docs/internals/bug-classes.md`).
#[test]
fn key_with_invalid_points_is_refused() {
    let off_curve = |element| {
        let error = EncodingError::NotOnCurve;
        KeyError::Point { element, error }
    };
    assert_change_refused(&off_curve(Alpha), |key| key.alpha_g1.x = key.alpha_g1.y);
    assert_change_refused(&off_curve(Beta), |key| key.beta_g2.x = key.beta_g2.y);
    assert_change_refused(&off_curve(Element::Input(1)), |key| {
        key.ic[1].x = key.ic[1].y;
    });
    let outside = |element| {
        let error = EncodingError::NotInSubgroup;
        KeyError::Point { element, error }
    };
    assert_change_refused(&outside(Beta), |key| key.beta_g2 = outside_of_subgroup());
    assert_change_refused(&outside(Gamma), |key| key.gamma_g2 = outside_of_subgroup());
    assert_change_refused(&outside(Delta), |key| key.delta_g2 = outside_of_subgroup());
    let wire = outside(Element::Listed("B in G2", 7));
    cannot_prove(&wire, |key| key.b_g2[7] = outside_of_subgroup());
}

/// The creator of such a key could learn about the witness by checking if a proof verifies.
#[test]
fn key_with_a_part_of_small_order_in_g1_is_refused() {
    use Element::{Input, Listed};
    type Point = fn(&mut ProvingKey) -> &mut G1Affine;
    let points: [(Element, Point); 8] = [
        (Alpha, |key| &mut key.verifying.alpha_g1),
        (Input(2), |key| &mut key.verifying.ic[2]),
        (Beta, |key| &mut key.beta_g1),
        (Delta, |key| &mut key.delta_g1),
        (Listed("A", 3), |key| &mut key.a_g1[3]),
        (Listed("B in G1", 21), |key| &mut key.b_g1[21]),
        (Listed("L", 0), |key| &mut key.l_g1[0]),
        (Listed("H", 31), |key| &mut key.h_g1[31]),
    ];
    let digest = |key: &ProvingKey| {
        let bytes = bytes_of(key);
        zkey::KeyFile::<E>::parse_for(&bytes)
            .unwrap()
            .checks_digest()
    };

    for (element, point) in points.into_iter().filter(|_| g1_has_cofactor()) {
        let mut changed = key("ranges");
        leave_subgroup(point(&mut changed));
        let error = EncodingError::NotInSubgroup;
        assert_cannot_prove(&changed, &KeyError::Point { element, error });
        assert_ne!(digest(&changed), digest(&key("ranges")), "{element}");
    }
}

#[test]
fn prover_refuses_a_key_with_inconsistent_lengths() {
    let length = |list, expected| ShapeError::Length {
        list,
        found: expected - 1,
        expected,
    };
    type Change = fn(&mut ProvingKey);
    let changes: [(ShapeError, Change); 9] = [
        (length("A", 22), |key| key.a_g1.truncate(21)),
        (length("B in G1", 22), |key| key.b_g1.truncate(21)),
        (length("B in G2", 22), |key| key.b_g2.truncate(21)),
        (length("L", 19), |key| key.l_g1.truncate(18)),
        (length("H", 32), |key| key.h_g1.truncate(31)),
        (ShapeError::Domain(31), |key| key.domain_size = 31),
        (ShapeError::Domain(1 << 28), |key| key.domain_size = 1 << 28),
        (ShapeError::Coefficient(0), |key| {
            key.coefficients[0].wire = 22;
        }),
        (ShapeError::Coefficient(1), |key| {
            key.coefficients[1].constraint = 32;
        }),
    ];
    for (error, change) in changes {
        cannot_prove(&Shape(error), change);
    }
}
