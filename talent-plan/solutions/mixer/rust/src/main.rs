use circuit::*;
use membership::merkle;

/// Proves that the user owns one of the deposits, without showing which one.
fn withdraw(inputs: &mut Inputs) -> Result<()> {
    let root = inputs.public("root")?;
    let nullifier_hash = inputs.public("nullifier_hash")?;
    let context = inputs.public("context")?;
    let nullifier = inputs.private("nullifier")?;
    let secret = inputs.private("secret")?;
    let siblings = inputs.private_array("siblings", 3)?;
    let bits = inputs.private_array("bits", 3)?;

    let commitment = poseidon(&[&nullifier, &secret])?;
    merkle::root(commitment, &siblings, &bits)?.enforce_equal(&root)?;

    // The commitment contains the nullifier, so a note has only one nullifier hash.
    poseidon(&[&nullifier])?.enforce_equal(&nullifier_hash)?;

    // The constraint of this product makes the context part of the proof.
    let _ = context.square()?;
    Ok(())
}

fn main() -> Result<()> {
    serve(withdraw)
}
