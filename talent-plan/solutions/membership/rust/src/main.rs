use circuit::*;
use membership::merkle;

/// Proves that a member of the tree sends a message, without showing which member.
fn membership(inputs: &mut Inputs) -> Result<()> {
    let root = inputs.public("root")?;
    let nullifier = inputs.public("nullifier")?;
    let scope = inputs.public("scope")?;
    let message = inputs.public("message")?;
    let secret = inputs.private("secret")?;
    let siblings = inputs.private_array("siblings", 3)?;
    let bits = inputs.private_array("bits", 3)?;

    merkle::root(poseidon(&[&secret])?, &siblings, &bits)?.enforce_equal(&root)?;

    // The leaf and the nullifier use the same secret, so a member has one nullifier in each scope.
    poseidon(&[&secret, &scope])?.enforce_equal(&nullifier)?;

    // The constraint of this product makes the message part of the proof.
    let _ = message.square()?;
    Ok(())
}

fn main() -> Result<()> {
    serve(membership)
}
