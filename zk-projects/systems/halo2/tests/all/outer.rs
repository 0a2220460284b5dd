//! Key directories and the final verifier, with a small circuit that publishes any accumulator.

use std::fs;
use std::path::Path;

use anyhow::Result;
use halo2_axiom::halo2curves::bn256::{Fr, G1Affine};
use halo2_axiom::halo2curves::ff::PrimeField;
use halo2_axiom::poly::commitment::ParamsProver;
use merkle_proof::Membership;
use proof::key::Origin;
use proof::statement::Statement;
use ptau::ceremony::Quiet;
use rand::rngs::OsRng;
use snark_verifier::util::arithmetic::fe_to_limbs;
use zk_prove_halo2::outer::{self, Builder, Key, Kind, Shape};
use zk_prove_halo2::snark::{self, ACCUMULATOR_LIMBS, LIMB_BITS, LIMBS};
use zk_prove_halo2::{aggregation, keys, reference};

const SHAPE: Shape = Shape { k: 6, columns: 2 };

fn publish(limbs: &[Fr]) -> impl Fn(&mut Builder) -> Result<()> {
    |builder| {
        builder.assigned_instances[0] = builder.main(0).assign_witnesses(limbs.to_vec());
        Ok(())
    }
}

fn limbs(left: G1Affine, right: G1Affine) -> Vec<Fr> {
    [left.x, left.y, right.x, right.y]
        .map(fe_to_limbs::<_, Fr, LIMBS, LIMB_BITS>)
        .concat()
}

fn setup(directory: &Path, ptau: Option<&Path>, proofs: u8) -> Result<Key> {
    let origin = reference::create(directory, ptau, &[3, SHAPE.k])?;
    let kind = Kind::Aggregation {
        proofs,
        inputs: 0,
        inner: Fr::one(),
    };
    Key::create(
        directory,
        origin,
        kind,
        SHAPE,
        &publish(&[Fr::zero(); ACCUMULATOR_LIMBS]),
    )
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, message: &str) {
    let error = result.err().unwrap().to_string();
    assert!(error.contains(message), "{error}");
}

#[test]
fn accumulator_must_be_true_and_canonical() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let file = directory.join("a.ptau");
    let mut powers: ptau::Powers = ptau::powers::new(SHAPE.k).unwrap();
    ptau::powers::contribute(&mut powers, None, &mut OsRng, &Quiet).unwrap();
    ptau::write(&powers, &mut fs::File::create(&file).unwrap()).unwrap();
    let key = setup(directory, Some(&file), 2).unwrap();
    assert_eq!(key.origin, Origin::Ceremony);

    let verify = |limbs: &[Fr]| key.verify(&key.prove(directory, &publish(limbs)).unwrap());
    let powers = reference::load(directory, 3).unwrap().get_g().to_vec();
    assert_fails(verify(&limbs(powers[2], powers[0])), "is false");

    let mut limbs = limbs(powers[1], powers[0]);
    verify(&limbs).unwrap();
    limbs[1] -= Fr::one();
    assert_fails(verify(&limbs), "points of the curve");

    // This is the true point again, with a limb that is too large.
    limbs[0] += Fr::from_u128(1 << LIMB_BITS);
    assert_fails(verify(&limbs), "points of the curve");
}

#[test]
fn setup_continues_only_with_the_same_options() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let key = setup(directory, None, 2).unwrap();
    assert_eq!(key.origin, Origin::Insecure);
    assert_fails(setup(directory, None, 3), "other options");

    // Without key.json, the directory looks like that of a stopped setup.
    fs::remove_file(directory.join("key.json")).unwrap();
    assert_fails(setup(directory, Some(directory), 2), "other options");
    assert_eq!(setup(directory, None, 2).unwrap().digest, key.digest);

    let other = directory.join("other");
    reference::create(&other, None, &[3]).unwrap();
    assert_fails(key.params(&other, 3), "different setups");

    fs::write(directory.join("proving.bin"), "short").unwrap();
    assert_fails(key.prove(directory, &publish(&[])), "is damaged");
}

#[test]
fn false_inner_proof_gives_a_false_accumulator() {
    let params = &reference::insecure(&[keys::K])[0];
    let key = keys::inner_key(params).unwrap();
    let (public, private) = Membership::example(&mut OsRng);
    let mut proofs = [keys::prove_inner(params, &public, &private).unwrap()];

    for (nullifier, valid) in [(public.nullifier, true), (1.into(), false)] {
        proofs[0].public[1] = nullifier;
        assert_eq!(key.verify(&proofs[0]).is_ok(), valid);

        let mut builder = Builder::new(true)
            .use_lookup_bits(18)
            .use_instance_columns(1);
        aggregation::circuit(&mut builder, &key, &proofs).unwrap();
        let [left, right] = snark::points(&outer::instance(&builder)[4..]).unwrap();
        assert_eq!(snark::decide(params.s_g2(), left, right).is_ok(), valid);
    }
}
