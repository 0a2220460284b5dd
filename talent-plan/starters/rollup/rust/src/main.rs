//! Your circuit. It can call `membership::merkle::root` and `vote::bits::to_bits`.

use circuit::*;

fn transfer(inputs: &mut Inputs) -> Result<()> {
    let _old_root = inputs.public("old_root")?;
    Ok(())
}

fn main() -> Result<()> {
    serve(transfer)
}
