//! Your circuit. It can call `vote::bits::to_bits`.

use circuit::*;

fn round(inputs: &mut Inputs) -> Result<()> {
    let _new_a = inputs.public("new_a")?;
    Ok(())
}

fn main() -> Result<()> {
    serve(round)
}
