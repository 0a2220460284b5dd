//! Your circuit. It can call `membership::merkle::root` and `vote::bits::to_bits`.

use circuit::*;

fn transfer(inputs: &mut Inputs) -> Result<()> {
    let _root = inputs.public("root")?;
    Ok(())
}

fn main() -> Result<()> {
    serve(transfer)
}
