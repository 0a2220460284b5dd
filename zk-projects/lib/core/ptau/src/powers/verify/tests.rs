//! Invalid powers are refused with the right error, even if all hashes match.

use ark_bn254::{Bn254, Fq2, Fr, G1Affine, G2Affine};
use ark_std::rand::SeedableRng;
use rand_chacha::ChaCha20Rng;

use super::super::{contribute, new};
use super::*;
use crate::ceremony::Quiet;

fn double<P: Point>(point: &mut P)
where
    P::Group: CurveGroup<Affine = P>,
{
    *point = (*point + *point).into_affine();
}

/// Returns a point on the curve of G2 that is not in the subgroup.
fn outside_the_subgroup() -> G2Affine {
    (1_u64..)
        .filter_map(|x| G2Affine::get_point_from_x_unchecked(Fq2::from(x), false))
        .find(|point| !point.in_subgroup())
        .unwrap()
}

/// Changes points of a file, recomputes all hashes, and returns the error with which `verify`
/// refuses the file. An attacker who is the only contributor could change a file in this way.
fn refused_for(change: impl Fn(&mut Powers)) -> InvalidPowers {
    let random = &mut ChaCha20Rng::seed_from_u64(1);
    let mut powers = new::<Bn254>(2).unwrap();
    contribute(&mut powers, None, random, &Quiet).unwrap();
    let mut last = powers.contributions.pop().unwrap();
    change(&mut powers);
    let state = response_before_proofs(&first_challenge::<Bn254>(2), &powers);
    last.response_state = state.suspend();
    last.next_challenge = next_challenge(&response_hash(&last).unwrap(), &powers);
    powers.contributions.push(last);
    let mut file = Vec::new();
    crate::write(&powers, &mut file).unwrap();
    verify(&Ptau::<Bn254>::parse(&file).unwrap(), random, &Quiet).unwrap_err()
}

/// Doubles one point of a list, and returns the error with which `verify` refuses the file.
fn refused_for_point(list: List, index: usize) -> InvalidPowers {
    refused_for(|powers| match list {
        List::TauG1 => double(&mut powers.tau_g1[index]),
        List::TauG2 => double(&mut powers.tau_g2[index]),
        List::AlphaTauG1 => double(&mut powers.alpha_tau_g1[index]),
        List::BetaTauG1 => double(&mut powers.beta_tau_g1[index]),
    })
}

#[test]
fn wrong_power_of_tau_is_refused_despite_valid_hashes() {
    for (list, indexes) in [
        (List::TauG1, [2, 6]),
        (List::TauG2, [2, 3]),
        (List::AlphaTauG1, [1, 3]),
        (List::BetaTauG1, [1, 3]),
    ] {
        for index in indexes {
            let error = refused_for_point(list, index);
            assert_eq!(error, InvalidPowers::NotPowers { list }, "{index}");
        }
    }
}

#[test]
fn first_points_of_a_ptau_file_must_match_its_last_contribution() {
    for (list, index) in [
        (List::TauG1, 0),
        (List::TauG1, 1),
        (List::TauG2, 0),
        (List::TauG2, 1),
        (List::AlphaTauG1, 0),
        (List::BetaTauG1, 0),
    ] {
        let error = refused_for_point(list, index);
        assert_eq!(error, InvalidPowers::Beginning { list }, "{index}");
    }
    let error = refused_for(|powers| double(&mut powers.beta_g2));
    assert_eq!(error, InvalidPowers::BetaG2);
}

#[test]
fn point_outside_subgroup_is_refused_despite_valid_hashes() {
    let list = List::TauG2;
    let error = refused_for(|powers| powers.tau_g2[3] = outside_the_subgroup());
    assert_eq!(error, InvalidPowers::Subgroup { list });
}

#[test]
fn powers_with_secrets_that_anyone_can_compute_are_refused() {
    let random = &mut ChaCha20Rng::seed_from_u64(1);
    let [a, b, c] = [(); 3].map(|()| *crate::ceremony::secret::<Fr>(random));
    let root = <Fr as ark_ff::FftField>::get_root_of_unity(8).unwrap();
    for (secrets, known) in [
        ([Fr::ONE, b, c], Secret::Tau),
        ([root, b, c], Secret::Tau),
        ([Fr::from(-3) / Fr::from(7), b, c], Secret::Tau),
        ([a, Fr::from(2), c], Secret::Alpha),
        ([a, b, -b], Secret::Beta),
    ] {
        let mut powers = new::<Bn254>(2).unwrap();
        let secrets = secrets.map(zeroize::Zeroizing::new);
        let points = [G1Affine::generator(); 3];
        let source = Source::Person { name: None };
        let challenge = first_challenge::<Bn254>(2);
        super::super::contribute::apply(&mut powers, &challenge, &secrets, points, source, &Quiet);
        let mut file = Vec::new();
        crate::write(&powers, &mut file).unwrap();
        let verdict = verify(&Ptau::<Bn254>::parse(&file).unwrap(), random, &Quiet);
        assert_eq!(verdict, Err(InvalidPowers::KnownSecret(known)));
    }
}
