use circuit::*;
use vote::bits::{from_bits, to_bits};

/// Proves the two new words of one round of SHA-256, with 582 products.
fn round(inputs: &mut Inputs) -> Result<()> {
    let new_a = inputs.public("new_a")?;
    let new_e = inputs.public("new_e")?;
    let state = inputs.private_array("state", 8)?;
    let word = inputs.private("word")?;

    let bits = state.iter().map(|word| to_bits(word, 32));
    let bits = bits.collect::<Result<Vec<_>>>()?;
    to_bits(&word, 32)?;
    let [a, b, c, _, e, f, g, _] = std::array::from_fn(|index| &bits[index]);

    // If a and b differ, c decides the majority.
    let majority = choose(&xor(a, b), c, a);

    // `shared` is T1 of the standard. `state[7]` is h, and `state[3]` is d.
    let shared = &state[7] + sigma(e, [6, 11, 25]) + choose(e, f, g) + word;
    low_word(&(&shared + &state[3]))?.enforce_equal(&new_e)?;
    low_word(&(shared + sigma(a, [2, 13, 22]) + majority))?.enforce_equal(&new_a)?;
    Ok(())
}

fn xor(x: &[Number], y: &[Number]) -> Vec<Number> {
    x.iter()
        .zip(y)
        .map(|(x, y)| x + y - constant(2) * x * y)
        .collect()
}

/// Returns the word that has the bits of `one` where `selector` has a 1, and else those of `zero`.
fn choose(selector: &[Number], one: &[Number], zero: &[Number]) -> Number {
    let bit = |i: usize| &zero[i] + &selector[i] * (&one[i] - &zero[i]);
    from_bits(&Vec::from_iter((0..32).map(bit)))
}

/// Returns the xor of three rotations to the right.
fn sigma(bits: &[Number], rotations: [usize; 3]) -> Number {
    let [x, y, z] = rotations.map(|count| [&bits[count..], &bits[..count]].concat());
    from_bits(&xor(&xor(&x, &y), &z))
}

/// Returns a sum of at most eight words, modulo 2^32.
fn low_word(sum: &Number) -> Result<Number> {
    // Eight words carry into at most 3 more bits.
    Ok(from_bits(&to_bits(sum, 35)?[..32]))
}

fn main() -> Result<()> {
    serve(round)
}
