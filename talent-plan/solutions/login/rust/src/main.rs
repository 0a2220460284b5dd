use circuit::*;
use membership::merkle;
use vote::bits::to_bits;

/// Proves that a credential shows an early birth and an allowed region, without showing either.
fn login(inputs: &mut Inputs) -> Result<()> {
    let root = inputs.public("root")?;
    let limit = inputs.public("limit")?;
    let regions = inputs.public("regions")?;
    let scope = inputs.public("scope")?;
    let nullifier = inputs.public("nullifier")?;
    let context = inputs.public("context")?;
    let secret = inputs.private("secret")?;
    let birth = inputs.private("birth")?;
    let region = inputs.private("region")?;
    let salt = inputs.private("salt")?;
    let siblings = inputs.private_array("siblings", 3)?;
    let bits = inputs.private_array("bits", 3)?;

    let leaf = poseidon(&[&poseidon(&[&secret])?, &birth, &region, &salt])?;
    merkle::root(leaf, &siblings, &bits)?.enforce_equal(&root)?;

    // Without the first check, a huge number would count as a birth before day 0.
    to_bits(&birth, 16)?;
    to_bits(&(limit - birth), 16)?;
    enforce_in_set(&region, &regions)?;

    poseidon(&[&secret, &scope])?.enforce_equal(&nullifier)?;

    // The constraint of this product makes the context part of the proof.
    let _ = context.square()?;
    Ok(())
}

/// Requires that bit number `element` of the 8 bits of `set` is 1.
fn enforce_in_set(element: &Number, set: &Number) -> Result<()> {
    let mut product = constant(1);
    for (index, bit) in (0..).zip(to_bits(set, 8)?) {
        // The factor is `element - index` if the bit is set, and 1 otherwise.
        product *= constant(1) + bit * (element - constant(index + 1));
    }
    Ok(product.enforce_equal(&constant(0))?)
}

fn main() -> Result<()> {
    serve(login)
}
