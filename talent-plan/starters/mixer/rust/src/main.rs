//! Your circuit. It can call `membership::merkle::root`.

use circuit::*;

fn withdraw(inputs: &mut Inputs) -> Result<()> {
    let _root = inputs.public("root")?;
    Ok(())
}

fn main() -> Result<()> {
    serve(withdraw)
}
