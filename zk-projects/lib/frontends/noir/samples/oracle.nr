// Asks an oracle for a factor. `zk-prove` cannot answer it, so a proof needs a witness file.
#[oracle(factor)]
unconstrained fn factor(product: u32) -> u32 {}

unconstrained fn ask(product: u32) -> u32 {
    println(product);
    factor(product)
}

fn main(product: pub u32) {
    // Safety: every divisor other than 1 and the product is acceptable.
    let divisor = unsafe { ask(product) };
    assert((divisor > 1) & (divisor < product) & (product % divisor == 0));
}
