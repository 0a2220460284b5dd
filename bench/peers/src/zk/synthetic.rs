//! A circuit of any size, in which each constraint multiplies two sums of wires.

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::rngs::OsRng;
use proof::r1cs::{R1cs, Term};

/// Returns as many constraints as fit into a domain of size 2^`domain_log2`, and the witness for a
/// random input.
pub(super) fn example(domain_log2: u32) -> (R1cs, Vec<Fr>) {
    // The domain also needs one row for the constant 1 and one for the public input.
    let rows = (1 << domain_log2) - 2;
    let input = [Fr::rand(&mut OsRng), Fr::rand(&mut OsRng)];
    (constraints(rows), witness(rows, input))
}

/// Returns the constraints. Row i is `(x_i + 3 x_(i+1)) * (x_i + 5 x_(i+1)
/// + 7) = x_(i+2)`; the last result is the public input.
///
/// The wires are the constant 1, the public input, x_0, x_1, and so on.
fn constraints(rows: u32) -> R1cs {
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
        let current = 2 + row;
        let next = 3 + row;
        let result = if row + 1 == rows { 1 } else { 4 + row };
        r1cs.a.push_row([term(current, 1), term(next, 3)]);
        r1cs.b
            .push_row([term(0, 7), term(current, 1), term(next, 5)]);
        r1cs.c.push_row([term(result, 1)]);
    }
    r1cs
}

fn witness(rows: u32, first: [Fr; 2]) -> Vec<Fr> {
    let [mut current, mut next] = first;
    let mut wires = vec![Fr::from(1), Fr::from(0), current, next];
    wires.reserve_exact(rows as usize);
    for _ in 0..rows {
        let result = (current + next * Fr::from(3)) * (current + next * Fr::from(5) + Fr::from(7));
        current = next;
        next = result;
        wires.push(result);
    }

    // The last result is the public input.
    wires[1] = wires.pop().expect("there is at least one row");
    wires
}
