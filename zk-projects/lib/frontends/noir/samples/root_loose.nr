// Wrong on purpose: without a range check, both r and -r satisfy the assertion.
unconstrained fn find(square: Field) -> Field {
    let mut r = 0;
    for i in 0..1000 {
        if (i as Field) * (i as Field) == square { r = i as Field; }
    }
    r
}

fn main(square: pub Field) -> pub Field {
    // Safety: checked by the multiplication.
    let r = unsafe { find(square) };
    assert(r * r == square);
    r
}
