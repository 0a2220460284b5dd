use circuit::*;
use membership::merkle;
use vote::bits;

/// Proves that one note becomes two with the same total, without showing amounts or owners.
fn transfer(inputs: &mut Inputs) -> Result<()> {
    let root = inputs.public("root")?;
    let nullifier = inputs.public("nullifier")?;
    let payment = inputs.public("payment")?;
    let change = inputs.public("change")?;
    let secret = inputs.private("secret")?;
    let amount = inputs.private("amount")?;
    let paid = inputs.private("paid")?;
    let kept = inputs.private("kept")?;
    let recipient = inputs.private("recipient")?;
    // One blinding each for the spent note, the payment and the change.
    let blindings = inputs.private_array("blindings", 3)?;
    let siblings = inputs.private_array("siblings", 3)?;
    let bits = inputs.private_array("bits", 3)?;

    // The spent note is in the tree, belongs to the secret, and has only this nullifier.
    let owner = poseidon(&[&secret])?;
    let spent = note(&amount, &owner, &blindings[0])?;
    poseidon(&[&secret, &spent])?.enforce_equal(&nullifier)?;
    merkle::root(spent, &siblings, &bits)?.enforce_equal(&root)?;

    note(&paid, &recipient, &blindings[1])?.enforce_equal(&payment)?;
    note(&kept, &owner, &blindings[2])?.enforce_equal(&change)?;

    // With both range checks, the sum cannot wrap around.
    (&paid + &kept).enforce_equal(&amount)?;
    bits::to_bits(&paid, 32)?;
    bits::to_bits(&kept, 32)?;
    Ok(())
}

/// Computes the commitment to a note.
fn note(amount: &Number, owner: &Number, blinding: &Number) -> Result<Number> {
    poseidon(&[&poseidon(&[amount, owner])?, blinding])
}

fn main() -> Result<()> {
    serve(transfer)
}
