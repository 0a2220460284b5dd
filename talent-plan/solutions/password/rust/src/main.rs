use circuit::*;

/// Proves that the user knows the password and the key behind a commitment.
fn login(inputs: &mut Inputs) -> Result<()> {
    let commitment = inputs.public("commitment")?;
    let context = inputs.public("context")?;
    let password = inputs.private("password")?;
    let key = inputs.private("key")?;

    poseidon(&[&password, &key])?.enforce_equal(&commitment)?;

    // The constraint of this product makes the context part of the proof.
    let _ = context.square()?;
    Ok(())
}

fn main() -> Result<()> {
    serve(login)
}
