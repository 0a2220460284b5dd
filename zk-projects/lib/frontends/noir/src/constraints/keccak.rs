//! The permutation Keccak-f\[1600\] ([FIPS 202], section 3.2).
//!
//! [FIPS 202]: https://doi.org/10.6028/NIST.FIPS.202

use super::bits::{Bits, CHI, PARITY, rotate_right};
use crate::builder::Builder;

const ROUNDS: usize = 24;
/// The polynomial of the shift register, `x^8 + x^6 + x^5 + x^4 + 1`, without its highest term.
const FEEDBACK: u8 = 0x71;

/// Permutes 25 lanes of 64 bits. The lane (x, y) has the index `x + 5 * y`.
pub(crate) fn permute(builder: &mut Builder, mut lanes: Vec<Bits>) -> Vec<Bits> {
    // The shift register that generates the round constants (section 3.2.5).
    let mut register = 1_u8;
    for _ in 0..ROUNDS {
        let moved = rho_and_pi(&theta(builder, &lanes));
        for (i, lane) in lanes.iter_mut().enumerate() {
            // The step chi combines a lane with the next two of its row.
            let [a, b, c] = [0, 1, 2].map(|step| &moved[i / 5 * 5 + (i + step) % 5]);
            *lane = CHI.apply(builder, a, b, c);
        }

        // The step iota adds the round constant, which has ones only at positions 2^j - 1.
        for position in (0..7).map(|j| (1 << j) - 1) {
            if register & 1 == 1 {
                lanes[0][position] = lanes[0][position].complement();
            }
            register = (register << 1) ^ ((register >> 7) * FEEDBACK);
        }
    }
    lanes
}

/// Adds to each lane the parities of the two neighbouring columns, the right one rotated left by 1.
fn theta(builder: &mut Builder, lanes: &[Bits]) -> Vec<Bits> {
    let column = |x: usize| {
        let upper = PARITY.apply(builder, &lanes[x], &lanes[x + 5], &lanes[x + 10]);
        PARITY.apply(builder, &upper, &lanes[x + 15], &lanes[x + 20])
    };
    let columns: Vec<Bits> = (0..5).map(column).collect();

    let lane = |i: usize| {
        let right = rotate_right(&columns[(i + 1) % 5], 63);
        PARITY.apply(builder, &lanes[i], &columns[(i + 4) % 5], &right)
    };
    (0..25).map(lane).collect()
}

/// Visits the 24 lanes other than (0, 0) along the cycle of pi. Rotates each left by a triangular
/// number, and moves it to the next position. Needs no constraints.
fn rho_and_pi(lanes: &[Bits]) -> Vec<Bits> {
    let mut moved = lanes.to_vec();
    let mut x = 1;
    let mut y = 0;
    for t in 0..24 {
        let lane = rotate_right(&lanes[x + 5 * y], 64 - (t + 1) * (t + 2) / 2 % 64);
        (x, y) = (y, (2 * x + 3 * y) % 5);
        moved[x + 5 * y] = lane;
    }
    moved
}
