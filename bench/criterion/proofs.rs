//! Measures the Groth16 proofs of four applications. The time to prove includes the witness.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::cell::LazyCell;
use std::time::Duration;

use ark_std::rand::rngs::OsRng;
use criterion::{Criterion, SamplingMode};
use proof::circuit::{R1csCircuit, constraints, witness};
use proof::prove::Prover;
use proof::setup::insecure_setup;

fn main() {
    let mut criterion = Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(500))
        .configure_from_args();
    bench::<password_verifier::Login>(&mut criterion);
    bench::<merkle_proof::Membership>(&mut criterion);
    bench::<mixer::Withdraw>(&mut criterion);
    bench::<token_transfer::JoinSplit>(&mut criterion);
    criterion.final_summary();
}

fn bench<S: R1csCircuit>(criterion: &mut Criterion) {
    let (public, private) = S::example(&mut OsRng);
    let inputs = S::public_inputs(&public);
    // The key is not created if a filter excludes this application.
    let prover = LazyCell::new(|| {
        let r1cs = constraints::<S>(&public, &private).unwrap();
        Prover::new(insecure_setup(&r1cs, &mut OsRng).unwrap()).unwrap()
    });
    let prove = || {
        let wires = witness::<S>(&public, &private).unwrap();
        prover.prove(&wires, &mut OsRng).unwrap()
    };
    let proof = LazyCell::new(prove);

    let mut group = criterion.benchmark_group(S::NAME);
    group.sampling_mode(SamplingMode::Flat);
    group.bench_function("prove", |bencher| {
        LazyCell::force(&prover);
        // The prover verifies each proof before it returns it.
        bencher.iter(prove);
    });
    group.bench_function("verify", |bencher| {
        let proof = LazyCell::force(&proof);
        bencher.iter(|| prover.verifier().verify(&inputs, proof).unwrap());
    });
}
