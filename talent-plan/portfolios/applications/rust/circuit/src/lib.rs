//! Runs a circuit for the stages, and exports what a circuit needs.

mod files;
mod poseidon;

pub use ark_bn254::Fr;
pub use ark_ff::{BigInteger, Field, PrimeField};
pub use ark_r1cs_std::prelude::*;
pub use poseidon::poseidon;

use ark_relations::gr1cs::{ConstraintSystem, ConstraintSystemRef};
use ark_relations::gr1cs::{Matrix, R1CS_PREDICATE_LABEL, SynthesisMode};
use serde_json::{Value, json};

/// A variable or a constant of a circuit: an integer modulo the prime r.
pub type Number = ark_r1cs_std::fields::fp::FpVar<Fr>;
/// The result of a step of a circuit. A constraint that does not hold is not an error.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Returns a constant. It costs no constraint.
pub fn constant(value: u64) -> Number {
    Number::constant(Fr::from(value))
}

/// The inputs of a circuit. Declare all of them before you compute with them.
pub struct Inputs {
    system: ConstraintSystemRef<Fr>,
    values: Value,
    public: Vec<String>,
    private: Vec<String>,
}

impl Inputs {
    /// Declares an input that the verifier knows.
    pub fn public(&mut self, name: &str) -> Result<Number> {
        let value = self.value(name)?;
        self.public.push(name.to_owned());
        Ok(Number::new_input(self.system.clone(), || Ok(value))?)
    }

    /// Declares an input that only the prover knows.
    pub fn private(&mut self, name: &str) -> Result<Number> {
        // In a `.r1cs` file, the private inputs come before all computed wires.
        if self.system.num_witness_variables() != self.private.len() {
            return Err(format!("declare `{name}` before you compute with other inputs").into());
        }

        let value = self.value(name)?;
        self.private.push(name.to_owned());
        Ok(Number::new_witness(self.system.clone(), || Ok(value))?)
    }

    /// Declares the private inputs `name[0]`, `name[1]` and so on.
    pub fn private_array(&mut self, name: &str, length: usize) -> Result<Vec<Number>> {
        (0..length)
            .map(|index| self.private(&format!("{name}[{index}]")))
            .collect()
    }

    fn value(&self, name: &str) -> Result<Fr> {
        if self.system.is_in_setup_mode() {
            return Ok(Fr::default());
        }

        // The name `bits[2]` becomes the JSON pointer `/bits/2`.
        let pointer = format!("/{}", name.replace('[', "/").replace(']', ""));
        let text = self.values.pointer(&pointer).and_then(Value::as_str);
        let value = text.and_then(|text| text.parse().ok());
        Ok(value.ok_or_else(|| format!("the input has no number `{name}`"))?)
    }

    fn new(mode: SynthesisMode, values: Value) -> Self {
        let system = ConstraintSystem::new_ref();
        system.set_mode(mode);
        Self {
            system,
            values,
            public: Vec::new(),
            private: Vec::new(),
        }
    }
}

/// Writes the constraints to `circuit.r1cs`. Then reads one input in each line, writes its witness
/// to `witness.wtns`, and prints whether the constraints hold.
pub fn serve(circuit: fn(&mut Inputs) -> Result<()>) -> Result<()> {
    // As for the keys of a proof system, the constraints are created without any values.
    let mut inputs = Inputs::new(SynthesisMode::Setup, Value::Null);
    circuit(&mut inputs).map_err(|error| {
        format!("cannot create the constraints: {error}. Call `value()` only in the closure of `new_witness`.")
    })?;

    inputs.system.finalize();
    let matrices = &inputs.system.to_matrices()?[R1CS_PREDICATE_LABEL];
    files::write_constraints(&inputs, matrices)?;

    for line in std::io::stdin().lines() {
        match prove(circuit, serde_json::from_str(&line?)?, matrices) {
            Ok(()) => println!("{}", json!({"accepted": true})),
            Err(error) => println!("{}", json!({"refused": error.to_string()})),
        }
    }
    Ok(())
}

fn prove(
    circuit: fn(&mut Inputs) -> Result<()>,
    values: Value,
    matrices: &[Matrix<Fr>],
) -> Result<()> {
    let mode = SynthesisMode::Prove {
        construct_matrices: false,
        generate_lc_assignments: false,
    };
    let mut inputs = Inputs::new(mode, values);
    circuit(&mut inputs)?;
    let system = &inputs.system;
    let witness = [system.instance_assignment()?, system.witness_assignment()?].concat();

    let count = matrices[0].len();
    for row in 0..count {
        let [a, b, c]: [Fr; 3] = std::array::from_fn(|side| {
            matrices[side][row]
                .iter()
                .map(|&(factor, wire)| factor * witness[wire])
                .sum()
        });
        if a * b != c {
            return Err(format!("constraint {} of {count} does not hold", row + 1).into());
        }
    }

    files::write_witness(&witness)
}
