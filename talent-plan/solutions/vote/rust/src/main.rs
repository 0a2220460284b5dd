use circuit::*;
use membership::merkle;
use vote::bits;

/// Proves that a member has encrypted 0 or 1, without showing the member or the vote.
///
/// The encryption is ElGamal with the generator 5: ephemeral = 5^randomness, and
/// masked = key^randomness * 5^vote. So multiplying ballots adds their votes.
fn ballot(inputs: &mut Inputs) -> Result<()> {
    let root = inputs.public("root")?;
    let nullifier = inputs.public("nullifier")?;
    let scope = inputs.public("scope")?;
    let key = inputs.public("key")?;
    let ephemeral = inputs.public("ephemeral")?;
    let masked = inputs.public("masked")?;
    let secret = inputs.private("secret")?;
    let siblings = inputs.private_array("siblings", 3)?;
    let bits = inputs.private_array("bits", 3)?;
    let vote = inputs.private("vote")?;
    let randomness = inputs.private("randomness")?;

    merkle::root(poseidon(&[&secret])?, &siblings, &bits)?.enforce_equal(&root)?;
    poseidon(&[&secret, &scope])?.enforce_equal(&nullifier)?;

    vote.mul_equals(&(&vote - constant(1)), &constant(0))?;

    // Both powers use the same bits. Otherwise the mask would not cancel in the total.
    let exponent = bits::to_bits(&randomness, 32)?;
    power(&constant(5), &exponent).enforce_equal(&ephemeral)?;

    // For a vote of 0 or 1, this is 5^vote.
    let message = constant(1) + constant(4) * vote;
    power(&key, &exponent).mul_equals(&message, &masked)?;
    Ok(())
}

/// Computes a power from the bits of its exponent, by squaring and multiplying.
fn power(base: &Number, exponent: &[Number]) -> Number {
    exponent.iter().rfold(constant(1), |result, bit| {
        // The factor is `base` if the bit is set, and 1 otherwise.
        let factor = constant(1) + bit * (base - constant(1));
        &result * &result * factor
    })
}

fn main() -> Result<()> {
    serve(ballot)
}
