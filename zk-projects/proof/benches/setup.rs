//! Compares the local setup with the setup of ark-groth16: `cargo bench -p proof --bench setup --
//! CIRCUIT.r1cs`. Without an argument, the benchmark uses a small circuit.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ark_bn254::{Bn254, Fr};
use ark_groth16::Groth16;
use ark_relations::gr1cs::{
    ConstraintSynthesizer, ConstraintSystemRef, LinearCombination, SynthesisError, Variable,
};
use ark_std::rand::rngs::OsRng;
use proof::files::r1cs;
use proof::r1cs::{R1cs, Term};
use proof::setup::insecure_setup;

/// Number of runs of each setup. The two setups alternate.
const RUNS: usize = 9;

fn main() -> Result<(), Box<dyn Error>> {
    let small = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/ranges/circuit.r1cs");
    // Ignore the argument `--bench`, which cargo adds.
    let path = std::env::args().skip(1).find(|arg| !arg.starts_with("--"));
    let (circuit, _) = r1cs::read(&std::fs::read(path.map_or(small, PathBuf::from))?)?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..RUNS {
        let began = Instant::now();
        insecure_setup(&circuit, &mut OsRng)?;
        ours.push(began.elapsed());
        let began = Instant::now();
        Groth16::<Bn254>::generate_random_parameters_with_reduction(Replay(&circuit), &mut OsRng)?;
        theirs.push(began.elapsed());
    }
    let (ours, theirs) = (median(ours), median(theirs));
    let ratio = ours.div_duration_f64(theirs);
    println!("keyproof {ours:.1?}, ark-groth16 {theirs:.1?}, ratio {ratio:.2}");
    Ok(())
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

/// Passes existing constraints to arkworks.
struct Replay<'a>(&'a R1cs);

impl ConstraintSynthesizer<Fr> for Replay<'_> {
    fn generate_constraints(self, system: ConstraintSystemRef<Fr>) -> Result<(), SynthesisError> {
        let unknown = || Err(SynthesisError::AssignmentMissing);
        let mut wires = vec![Variable::One];
        for wire in 1..self.0.wires {
            wires.push(match wire <= self.0.public() {
                true => system.new_input_variable(unknown)?,
                false => system.new_witness_variable(unknown)?,
            });
        }
        let term = |term: &Term| (term.coefficient, wires[term.wire as usize]);
        let sum = |row: &[Term]| LinearCombination(row.iter().map(term).collect());
        for ((a, b), c) in self.0.a.rows().zip(self.0.b.rows()).zip(self.0.c.rows()) {
            system.enforce_r1cs_constraint(|| sum(a), || sum(b), || sum(c))?;
        }
        Ok(())
    }
}
