//! Proofs that are created, verified, changed and rerandomised.

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{Field, UniformRand};
use curves::encoding::EncodingError;
use curves::msm::{PIECE, msm};
use proof::files::zkey::{self, KeyFile};
use proof::key::{Element, KeyError, ReadError};
use proof::prove::{ProveError, Prover, prove_from_file};
use proof::verify::{Verifier, VerifyError};

use super::E;
use super::ceremony::{
    Fr, G1Affine, G2Affine, g1_has_cofactor, leave_subgroup, outside_of_subgroup, seeded,
};
use super::common::{
    CIRCUITS, Proof, ProvingKey, constraints, golden, key, proof_of_snarkjs, witness,
};

/// Returns the content of a key's file.
pub(crate) fn bytes_of(key: &ProvingKey) -> Vec<u8> {
    let mut bytes = Vec::new();
    zkey::write(key, &mut bytes).unwrap();
    bytes
}

/// Creates a proof from the content of a key's file, with all checks.
pub(crate) fn prove_from_bytes(bytes: &[u8], wires: &[Fr]) -> Result<Proof, ProveError> {
    let file = KeyFile::<E>::parse_for(bytes).map_err(ReadError::Format)?;
    file.check_subgroup()?;
    prove_from_file(&file, wires, &mut seeded(1))
}

/// Returns a key and a witness whose lists are longer than one piece. Unused wires and coefficients
/// of zero come before the private ones of a golden circuit.
fn long_key() -> (ProvingKey, Vec<Fr>) {
    fn pad<T: Clone>(list: &mut Vec<T>, at: usize, unused: T) {
        list.splice(at..at, vec![unused; PIECE - 10]);
    }
    let mut key = key("ranges");
    let mut wires = witness("ranges");
    let private = key.num_public() + 1;
    for term in &mut key.coefficients {
        term.wire += (PIECE as u32 - 10) * u32::from(term.wire as usize >= private);
    }
    pad(&mut key.coefficients, 0, Default::default());
    pad(&mut key.a_g1, private, G1Affine::zero());
    pad(&mut key.b_g1, private, G1Affine::zero());
    pad(&mut key.b_g2, private, G2Affine::zero());
    pad(&mut key.l_g1, 0, G1Affine::zero());
    pad(&mut wires, private, Fr::from(0));
    key.wires = wires.len() as u32;
    (key, wires)
}

#[test]
fn key_in_a_file_gives_the_same_proof_as_in_memory() {
    let golden = CIRCUITS.map(|circuit| (key(circuit), witness(circuit)));
    for (key, wires) in golden.into_iter().chain([long_key()]) {
        let from_file = prove_from_bytes(&bytes_of(&key), &wires).unwrap();
        let in_memory = Prover::new(key).unwrap().prove(&wires, &mut seeded(1));
        assert_eq!(Ok(from_file), in_memory);
    }
}

#[test]
fn invalid_point_in_a_later_piece_is_found() {
    let (mut key, wires) = long_key();
    let digest = |key: &ProvingKey| {
        KeyFile::<E>::parse_for(&bytes_of(key))
            .unwrap()
            .checks_digest()
    };
    let valid = digest(&key);
    key.b_g2[PIECE + 3] = outside_of_subgroup();
    assert_ne!(digest(&key), valid);
    let element = Element::Listed("B in G2", PIECE + 3);
    let error = EncodingError::NotInSubgroup;
    let expected = ProveError::Key(KeyError::Point { element, error }.into());
    assert_eq!(prove_from_bytes(&bytes_of(&key), &wires), Err(expected));
}

#[test]
fn damaged_key_file_is_refused_with_the_error_of_its_reader() {
    let bytes = golden("multiplier", "final.zkey");
    let wires = witness("multiplier");
    let mut refused = 0;
    // The step is shorter than any point or coefficient.
    for at in (0..bytes.len()).step_by(37) {
        let mut changed = bytes.clone();
        changed[at] ^= 0x80;
        if let Err(error) = zkey::read_for::<E>(&changed) {
            let result = prove_from_bytes(&changed, &wires);
            assert_eq!(result, Err(ProveError::Key(error.into())), "byte {at}");
            refused += 1;
        }
    }
    assert!(refused > 50, "{refused}");
}

#[test]
fn proofs_verify_only_with_their_own_inputs() {
    for circuit in CIRCUITS {
        let prover = Prover::new(key(circuit)).unwrap();
        let wires = witness(circuit);
        let proof = prover.prove(&wires, &mut seeded(1)).unwrap();
        let public = prover.public_inputs(&wires);
        let verifier = Verifier::new(key(circuit).verifying).unwrap();
        assert_eq!(verifier.verify(public, &proof), Ok(()), "{circuit}");
        for index in 0..public.len() {
            let mut other = public.to_vec();
            other[index] += Fr::from(1);
            assert_eq!(
                verifier.verify(&other, &proof),
                Err(VerifyError::Rejected),
                "{circuit} input {index}"
            );
        }
    }
}

#[test]
fn snarkjs_proofs_verify_and_changed_ones_fail() {
    for circuit in CIRCUITS {
        let (proof, public) = proof_of_snarkjs(circuit);
        let verifier = Verifier::new(key(circuit).verifying).unwrap();
        assert_eq!(verifier.verify(&public, &proof), Ok(()), "{circuit}");
        let changes: [fn(&mut Proof); 7] = [
            |proof| proof.a = -proof.a,
            |proof| proof.b = -proof.b,
            |proof| proof.c = -proof.c,
            |proof| std::mem::swap(&mut proof.a, &mut proof.c),
            |proof| proof.a = G1Affine::zero(),
            |proof| proof.b = G2Affine::zero(),
            |proof| proof.c = G1Affine::zero(),
        ];
        for change in changes {
            let mut changed = proof;
            change(&mut changed);
            let verdict = verifier.verify(&public, &changed);
            assert_eq!(verdict, Err(VerifyError::Rejected), "{circuit}");
        }
    }
}

#[test]
fn proof_is_refused_under_the_key_of_another_circuit() {
    let (proof, public) = proof_of_snarkjs("multiplier");
    let verifier = Verifier::new(key("ranges").verifying).unwrap();
    let inputs = VerifyError::Inputs {
        found: 1,
        expected: 2,
    };
    assert_eq!(verifier.verify(&public, &proof), Err(inputs));
    assert_eq!(
        verifier.verify(&[public[0], Fr::from(7)], &proof),
        Err(VerifyError::Rejected)
    );
}

#[test]
fn invalid_witness_reports_the_violated_constraint() {
    let prover = Prover::new(key("ranges")).unwrap();
    let r1cs = constraints("ranges");
    let good = witness("ranges");
    // Constraint 1 requires wire 5 to be the square of the public tag.
    let mut wrong = good.clone();
    wrong[5] += Fr::from(1);
    let rejected = ProveError::Rejected(VerifyError::Rejected);
    assert_eq!(prover.prove(&wrong, &mut seeded(1)), Err(rejected));
    let prove = |wires: &[Fr]| prover.prove_constraints(&r1cs, wires, &mut seeded(1));
    assert!(prove(&good).is_ok());
    for wire in 1..good.len() {
        let mut wrong = good.clone();
        wrong[wire] += Fr::from(1);
        let expected = r1cs.first_unsatisfied(&wrong).unwrap();
        let error = ProveError::Unsatisfied(expected);
        assert_eq!(prove(&wrong), Err(error), "wire {wire}");
    }
}

#[test]
fn witness_with_a_wrong_length_or_first_value_is_refused() {
    let prover = Prover::new(key("multiplier")).unwrap();
    let mut wires = witness("multiplier");
    for found in [3, 0] {
        let expected = 4;
        let error = ProveError::Wires { found, expected };
        let refused = prover.prove(&wires[..found], &mut seeded(1));
        assert_eq!(refused, Err(error));
    }
    let foreign = prover.prove_constraints(&constraints("ranges"), &wires, &mut seeded(1));
    assert_eq!(foreign, Err(ProveError::ForeignConstraints));
    wires[0] = Fr::from(2);
    let refused = prover.prove(&wires, &mut seeded(1));
    assert_eq!(refused, Err(ProveError::NoConstant));
}

#[test]
fn proof_with_invalid_points_is_refused_before_pairing() {
    let (proof, public) = proof_of_snarkjs("ranges");
    let verifier = Verifier::new(key("ranges").verifying).unwrap();
    let off_g1 = G1Affine::new_unchecked(proof.a.x, proof.a.x);
    let off_g2 = G2Affine::new_unchecked(proof.b.x, proof.b.x);
    let refused = |name, error| Err(VerifyError::Point { name, error });
    let verify = |proof| verifier.verify(&public, &proof);
    for (name, changed) in [
        ("A", Proof { a: off_g1, ..proof }),
        ("B", Proof { b: off_g2, ..proof }),
        ("C", Proof { c: off_g1, ..proof }),
    ] {
        assert_eq!(verify(changed), refused(name, EncodingError::NotOnCurve));
    }
    let outside = Proof {
        b: outside_of_subgroup(),
        ..proof
    };
    assert_eq!(verify(outside), refused("B", EncodingError::NotInSubgroup));
    // Add a point whose order is coprime to r: B's bytes change, but some pairings would still
    // accept the proof.
    let shifted = Proof {
        b: (proof.b + outside_of_subgroup()).into_affine(),
        ..proof
    };
    assert_eq!(verify(shifted), refused("B", EncodingError::NotInSubgroup));

    if g1_has_cofactor() {
        let [mut with_a, mut with_c] = [proof; 2];
        leave_subgroup(&mut with_a.a);
        leave_subgroup(&mut with_c.c);
        assert_eq!(verify(with_a), refused("A", EncodingError::NotInSubgroup));
        assert_eq!(verify(with_c), refused("C", EncodingError::NotInSubgroup));
    }
}

/// An attacker who has a proof can create other proofs of the same inputs without the witness (bug
/// class Z4 in `docs/internals/bug-classes.md`).
#[test]
fn proof_can_be_rerandomised_without_the_witness() {
    let (proof, public) = proof_of_snarkjs("ranges");
    let key = key("ranges").verifying;
    let t = Fr::rand(&mut seeded(1));
    let u = Fr::rand(&mut seeded(2));
    let scaled = Proof {
        a: (proof.a * t.inverse().unwrap()).into_affine(),
        b: (proof.b * t).into_affine(),
        c: proof.c,
    };
    let shifted = Proof {
        a: proof.a,
        b: (proof.b + key.delta_g2 * u).into_affine(),
        c: (proof.c + proof.a * u).into_affine(),
    };
    let verifier = Verifier::new(key).unwrap();
    for other in [scaled, shifted] {
        assert_ne!(other, proof);
        assert_eq!(verifier.verify(&public, &other), Ok(()));
    }
}

#[test]
fn each_proof_is_blinded_by_two_fresh_independent_numbers() {
    let key = key("multiplier");
    let wires = witness("multiplier");
    let plain_a = msm(&key.a_g1, &wires) + key.verifying.alpha_g1;
    let plain_b = msm(&key.b_g2, &wires) + key.verifying.beta_g2;
    let delta = key.verifying.delta_g2;
    let prover = Prover::new(key).unwrap();
    let mut random = seeded(1);
    let mut same_random = seeded(1);
    for _ in 0..2 {
        let proof = prover.prove(&wires, &mut random).unwrap();
        let [r, s] = [(); 2].map(|()| *ptau::ceremony::secret::<Fr>(&mut same_random));
        assert_eq!(proof.a * r, plain_a);
        assert_eq!(proof.b, (plain_b + delta * s) * r);
    }
}
