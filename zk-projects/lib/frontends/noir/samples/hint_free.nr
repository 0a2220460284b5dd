// Wrong on purpose: no assertion checks the hint.
unconstrained fn find(square: Field) -> Field {
    let mut r = 0;
    for i in 0..1000 {
        if (i as Field) * (i as Field) == square { r = i as Field; }
    }
    r
}

fn main(square: pub Field) -> pub Field {
    // Safety: none.
    unsafe { find(square) }
}
