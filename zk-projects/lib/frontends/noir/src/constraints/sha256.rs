//! The compression function of SHA-256 ([FIPS 180-4], section 6.2.2).
//!
//! [FIPS 180-4]: https://doi.org/10.6028/NIST.FIPS.180-4

use super::bits::{Bits, MAJORITY, PARITY, add32, pack, rotate_right};
use crate::builder::{Builder, Sum};

/// Returns the next state for a block of 16 words and a state of 8 words. A word has 32 bits.
pub(crate) fn compress(builder: &mut Builder, block: Vec<Bits>, state: &[Bits]) -> Vec<Bits> {
    let mut words = block;
    for t in 16..64 {
        let low = small_sigma(builder, &words[t - 15], [7, 18, 3]);
        let high = small_sigma(builder, &words[t - 2], [17, 19, 10]);
        let parts = [pack(&words[t - 16]), low, pack(&words[t - 7]), high];
        words.push(add32(builder, &parts));
    }

    let mut working: [Bits; 8] = std::array::from_fn(|i| state[i].clone());
    for (word, constant) in words.iter().zip(gadgets::sha256::round_constants()) {
        let [a, b, c, d, e, f, g, h] = working;
        let choice: Bits = (0..32)
            .map(|i| builder.select(&e[i], &g[i], &f[i]))
            .collect();
        let t1 = [
            pack(&h),
            big_sigma(builder, &e, [6, 11, 25]),
            pack(&choice),
            Sum::constant(constant),
            pack(word),
        ];
        let t2 = [
            big_sigma(builder, &a, [2, 13, 22]),
            pack(&MAJORITY.apply(builder, &a, &b, &c)),
        ];

        let next_e = add32(builder, &[&t1[..], &[pack(&d)]].concat());
        let next_a = add32(builder, &[&t1[..], &t2].concat());
        working = [next_a, a, b, c, next_e, e, f, g];
    }

    let pairs = state.iter().zip(&working);
    let sums = pairs.map(|(old, new)| add32(builder, &[pack(old), pack(new)]));
    sums.collect()
}

fn big_sigma(builder: &mut Builder, word: &[Sum], rotations: [usize; 3]) -> Sum {
    let [a, b, c] = rotations.map(|by| rotate_right(word, by));
    pack(&PARITY.apply(builder, &a, &b, &c))
}

fn small_sigma(builder: &mut Builder, word: &[Sum], [first, second, shift]: [usize; 3]) -> Sum {
    let [a, b] = [first, second].map(|by| rotate_right(word, by));
    let mut shifted = word[shift..].to_vec();
    shifted.resize(32, Sum::default());
    pack(&PARITY.apply(builder, &a, &b, &shifted))
}
