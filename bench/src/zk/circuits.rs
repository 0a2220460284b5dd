//! The circuits of the measurements.
//!
//! All provers use the same key and witness files, which this program creates from the circuits.

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::RngCore;
use ark_std::rand::rngs::OsRng;
use gadgets::circuit::{CircuitBuilder, SynthesisError, Variable};
use gadgets::poseidon;
use gadgets::sha256::{self, Word};
use mixer::Withdraw;
use proof::circuit;
use proof::r1cs::{R1cs, Term};
use proof::statement::Statement;
use serde::{Deserialize, Serialize};

use crate::{Result, doing};

/// The measured circuits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Circuit {
    /// A withdrawal from the mixer.
    Mixer,
    /// Proves the knowledge of 64 bytes that have a given SHA-256 hash.
    Sha256,
    /// A synthetic circuit, in which each constraint multiplies two sums of wires. It has as many
    /// constraints as fit into a domain of size 2^`domain_log2`.
    Synthetic {
        /// Binary logarithm of the domain size.
        domain_log2: u32,
    },
    /// Proves the knowledge of two numbers that have a given Poseidon hash.
    Poseidon,
}

impl Circuit {
    /// Returns the circuit's name, as used in the names of files and results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Mixer => "mixer",
            Self::Sha256 => "sha256",
            Self::Synthetic { .. } => "synthetic",
            Self::Poseidon => "poseidon",
        }
    }

    /// Returns the circuit's constraints, which are the same for all inputs.
    pub(crate) fn constraints(self) -> Result<R1cs> {
        match self {
            Self::Mixer => {
                let (public, private) = Withdraw::example(&mut OsRng);
                circuit::constraints::<Withdraw>(&public, &private)
            }
            Self::Sha256 => circuit::constraints_of(&[Fr::from(0); 2], |circuit| {
                sha256_preimage(circuit, &[0; 16])
            }),
            Self::Synthetic { domain_log2 } => {
                Ok(synthetic_constraints(synthetic_rows(domain_log2)))
            }
            Self::Poseidon => circuit::constraints_of(&[Fr::from(0)], |circuit| {
                poseidon_preimage(circuit, [Fr::from(0); 2])
            }),
        }
        .map_err(doing("make the constraints"))
    }

    /// Chooses a random input, and returns a function that computes the witness for it. So a
    /// measurement can exclude the choice of the input.
    pub(crate) fn random_witness(self) -> Box<dyn Fn() -> Result<Vec<Fr>>> {
        let failed = || doing("make the witness");
        match self {
            Self::Mixer => {
                let (public, private) = Withdraw::example(&mut OsRng);
                Box::new(move || circuit::witness::<Withdraw>(&public, &private).map_err(failed()))
            }
            Self::Sha256 => {
                let message: [u32; 16] = std::array::from_fn(|_| OsRng.next_u32());
                Box::new(move || {
                    circuit::witness_of(&sha256_halves(&message), |circuit| {
                        sha256_preimage(circuit, &message)
                    })
                    .map_err(failed())
                })
            }
            Self::Synthetic { domain_log2 } => {
                let first = [Fr::rand(&mut OsRng), Fr::rand(&mut OsRng)];
                let rows = synthetic_rows(domain_log2);
                Box::new(move || Ok(synthetic_witness(rows, first)))
            }
            Self::Poseidon => {
                let numbers = [Fr::rand(&mut OsRng), Fr::rand(&mut OsRng)];
                Box::new(move || {
                    circuit::witness_of(&[poseidon::hash(&numbers)], |circuit| {
                        poseidon_preimage(circuit, numbers)
                    })
                    .map_err(failed())
                })
            }
        }
    }
}

/// Returns a random input of the mixer in circom's format, in which public and private inputs are
/// fields of one JSON object.
pub(crate) fn circom_input() -> Result<serde_json::Value> {
    let (public, private) = Withdraw::example(&mut OsRng);
    let failed = || doing("write the mixer's input");
    let mut document = serde_json::to_value(public).map_err(failed())?;
    let private = serde_json::to_value(private).map_err(failed())?;
    if let (Some(fields), serde_json::Value::Object(more)) = (document.as_object_mut(), private) {
        fields.extend(more);
    }
    Ok(document)
}

/// Returns the SHA-256 hash of a message as two numbers of 128 bits.
fn sha256_halves(message: &[u32; 16]) -> [Fr; 2] {
    let bytes: Vec<u8> = message.iter().flat_map(|word| word.to_be_bytes()).collect();
    let digest = sha256::digest(&bytes);
    [0, 16].map(|at| {
        Fr::from(u128::from_be_bytes(std::array::from_fn(|byte| {
            digest[at + byte]
        })))
    })
}

/// Builds a circuit for the knowledge of 64 bytes with a given SHA-256 hash. The public inputs are
/// two numbers of 128 bits, which are the halves of the hash.
fn sha256_preimage(
    circuit: &CircuitBuilder,
    message: &[u32; 16],
) -> std::result::Result<(), SynthesisError> {
    let halves: [Variable; 2] = circuit.public_inputs();
    let words: std::result::Result<Vec<_>, _> = message
        .iter()
        .map(|word| Word::private(circuit, *word))
        .collect();
    let hash = sha256::hash_variables(circuit, &words?)?;
    for (half, words) in halves.into_iter().zip(hash.chunks_exact(4)) {
        let shift = Fr::from(1_u64 << 32);
        let joined = words
            .iter()
            .fold(Variable::constant(Fr::from(0)), |joined, word| {
                joined.times(shift).plus(word.number())
            });
        circuit.enforce_equal(&joined, &half)?;
    }
    Ok(())
}

/// Builds a circuit for the knowledge of two numbers with a given Poseidon hash. The public input
/// is the hash.
fn poseidon_preimage(
    circuit: &CircuitBuilder,
    numbers: [Fr; 2],
) -> std::result::Result<(), SynthesisError> {
    let [public] = circuit.public_inputs();
    let [one, two] = numbers.map(|number| circuit.private_input(number));
    let hash = poseidon::hash_variables(circuit, &[one?, two?])?;
    circuit.enforce_equal(&hash, &public)
}

/// Returns the number of constraints that fill the domain. The domain also needs one row for the
/// constant 1 and one for the public input.
fn synthetic_rows(domain_log2: u32) -> u32 {
    (1 << domain_log2) - 2
}

/// Returns the constraints of the synthetic circuit. Row i is `(x_i + 3 x_(i+1)) * (x_i + 5 x_(i+1)
/// + 7) = x_(i+2)`; the last result is the public input.
///
/// The wires are the constant 1, the public input, x_0, x_1, and so on.
fn synthetic_constraints(rows: u32) -> R1cs {
    let term = |wire: u32, number: u64| Term {
        wire,
        coefficient: Fr::from(number),
    };
    let mut r1cs = R1cs {
        wires: rows + 3,
        public_inputs: 1,
        private_inputs: 2,
        ..R1cs::default()
    };
    for row in 0..rows {
        let (one, next) = (2 + row, 3 + row);
        let result = if row + 1 == rows { 1 } else { 4 + row };
        r1cs.a.push_row([term(one, 1), term(next, 3)]);
        r1cs.b.push_row([term(0, 7), term(one, 1), term(next, 5)]);
        r1cs.c.push_row([term(result, 1)]);
    }
    r1cs
}

fn synthetic_witness(rows: u32, first: [Fr; 2]) -> Vec<Fr> {
    let [mut one, mut next] = first;
    let mut wires = vec![Fr::from(1), Fr::from(0), one, next];
    wires.reserve_exact(rows as usize);
    for _ in 0..rows {
        let result = (one + next * Fr::from(3)) * (one + next * Fr::from(5) + Fr::from(7));
        (one, next) = (next, result);
        wires.push(result);
    }
    wires[1] = wires.pop().expect("there is at least one row");
    wires
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_witnesses_satisfy_the_constraints() {
        for circuit in [
            Circuit::Mixer,
            Circuit::Sha256,
            Circuit::Synthetic { domain_log2: 6 },
            Circuit::Poseidon,
        ] {
            let constraints = circuit.constraints().unwrap();
            let [one, other] = [(); 2].map(|()| circuit.random_witness()().unwrap());
            assert_eq!(constraints.first_unsatisfied(&one), None, "{circuit:?}");
            assert_eq!(constraints.first_unsatisfied(&other), None, "{circuit:?}");
            let public = 1..=constraints.public() as usize;
            assert_ne!(one[public.clone()], other[public], "{circuit:?}");
        }
    }

    /// With one more constraint, the domain would have to be twice as large.
    #[test]
    fn synthetic_circuit_fills_its_evaluation_domain() {
        let constraints = Circuit::Synthetic { domain_log2: 6 }.constraints().unwrap();
        let rows = constraints.constraints() + constraints.public() as usize + 1;
        assert_eq!(rows, 1 << 6);
    }
}
