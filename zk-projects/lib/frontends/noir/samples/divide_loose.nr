// Wrong on purpose: no assertion checks that the remainder is less than the divisor.
unconstrained fn divide(a: u32, b: u32) -> (u32, u32) {
    (a / b, a % b)
}

fn main(a: pub u32, b: pub u32) -> pub u32 {
    // Safety: checked by the next line.
    let (q, r) = unsafe { divide(a, b) };
    assert(q * b + r == a);
    q
}
