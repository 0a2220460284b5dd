// Computes a square root with a hint, and checks the hint correctly.
unconstrained fn find(square: Field) -> Field {
    let mut r = 0;
    for i in 0..1000 {
        if (i as Field) * (i as Field) == square { r = i as Field; }
    }
    r
}

fn main(square: pub Field) -> pub Field {
    // Safety: checked by the multiplication; the sign is fixed by the range.
    let r = unsafe { find(square) };
    r.assert_max_bit_size::<32>();
    assert(r * r == square);
    r
}
