//! Your circuit. You need not change the other files.

use circuit::*;

/// `poseidon(&[&a])?` is the hash of one number, and `poseidon(&[&a, &b])?` is the hash of two.
fn login(inputs: &mut Inputs) -> Result<()> {
    let _commitment = inputs.public("commitment")?;
    Ok(())
}

fn main() -> Result<()> {
    serve(login)
}
