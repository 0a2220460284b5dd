//! The criterion benchmark of a statement.

use std::time::Duration;

use criterion::{Criterion, SamplingMode};
use proof::circuit::{R1csCircuit, constraints, witness};
use proof::prove::Prover;
use proof::setup::insecure_setup;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;

/// Measures the Groth16 proofs of `S`, with the options of the command line. The time to prove
/// includes the witness, and the verification that the prover does before it returns a proof.
pub fn benchmark<S: R1csCircuit>() {
    let mut criterion = Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(500))
        .configure_from_args();

    let random = &mut ChaCha20Rng::seed_from_u64(1);
    let (public, private) = S::example(random);
    let r1cs = constraints::<S>(&public, &private).expect("the example fits the circuit");
    let key = insecure_setup(&r1cs, random).expect("the circuit has a key");
    let prover = Prover::new(key).expect("a new key is valid");

    let mut prove = || {
        let wires = witness::<S>(&public, &private).expect("the example has a witness");
        prover.prove(&wires, random).expect("the witness is valid")
    };
    let proof = prove();
    let inputs = S::public_inputs(&public);
    let verify = || {
        let verdict = prover.verifier().verify(&inputs, &proof);
        verdict.expect("the proof is valid");
    };

    criterion
        .benchmark_group(S::NAME)
        .sampling_mode(SamplingMode::Flat)
        .bench_function("prove", |bencher| bencher.iter(&mut prove))
        .bench_function("verify", |bencher| bencher.iter(verify));
    criterion.final_summary();
}
