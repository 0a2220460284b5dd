// Wrong on purpose, like `divide_loose`. This program returns nothing: it compares the quotient with an input.
unconstrained fn divide(a: u32, b: u32) -> (u32, u32) {
    (a / b, a % b)
}

fn main(a: pub u32, b: pub u32, quotient: pub u32) {
    // Safety: checked by the next line.
    let (q, r) = unsafe { divide(a, b) };
    assert(q * b + r == a);
    assert(q == quotient);
}
