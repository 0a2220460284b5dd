//! The permutation [Poseidon2] with Noir's parameters: a state of four numbers, 8 full rounds and
//! 56 partial rounds. Costs 264 constraints.
//!
//! [Poseidon2]: https://eprint.iacr.org/2023/323

use std::ops::Range;
use std::sync::LazyLock;

use ark_bn254::Fr;
use ark_ff::{MontFp, One};

use crate::builder::{Builder, Sum};

const ROUNDS: usize = 64;
const PARTIAL: Range<usize> = 4..60;

/// The matrix of the full rounds (section 5.1 of the paper).
const EXTERNAL: [[u8; 4]; 4] = [[5, 7, 1, 3], [4, 6, 1, 1], [1, 3, 5, 7], [1, 1, 4, 6]];

/// The matrix of the partial rounds is this diagonal plus a matrix of ones (section 5.2).
const DIAGONAL: [Fr; 4] = [
    MontFp!("7626475329478847982857743246276194948757851985510858890691733676098590062311"),
    MontFp!("5498568565063849786384470689962419967523752476452646391422913716315471115275"),
    MontFp!("148936322117705719734052984176402258788283488576388928671173547788498414613"),
    MontFp!("15456385653678559339152734484033356164266089951521103188900320352052358038155"),
];

/// The constants of each round: one for a partial round, four for a full round.
static CONSTANTS: LazyLock<Vec<Vec<Fr>>> = LazyLock::new(|| {
    let mut constants = gadgets::poseidon::round_constants(4, PARTIAL.len() as u32);
    let counts = (0..ROUNDS).map(|round| if PARTIAL.contains(&round) { 1 } else { 4 });
    let rounds = counts.map(|count| constants.by_ref().take(count).collect());
    rounds.collect()
});

pub(crate) fn permute(builder: &mut Builder, state: &[Sum; 4]) -> [Sum; 4] {
    let external = |state: &[Sum; 4]| {
        EXTERNAL.map(|row| Sum::weighted(row.map(Fr::from).into_iter().zip(state)))
    };

    let mut state = external(state);
    for (round, constants) in CONSTANTS.iter().enumerate() {
        // The S-box x^5. A partial round has one constant, so `zip` stops after the first word.
        for (word, constant) in state.iter_mut().zip(constants) {
            let x = &*word + Sum::constant(*constant);
            let square = builder.multiply(&x, &x);
            let fourth = builder.multiply(&square, &square);
            *word = builder.multiply(&fourth, &x);
        }

        state = if PARTIAL.contains(&round) {
            let total = Sum::total(&state);
            std::array::from_fn(|i| Sum::weighted([(DIAGONAL[i], &state[i]), (Fr::one(), &total)]))
        } else {
            external(&state)
        };
    }
    state
}
