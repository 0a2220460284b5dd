// Proves the average of four secret salaries, and that none is below a minimum.
fn main(salaries: [u32; 4], salt: Field, commitment: pub Field, minimum: pub u32) -> pub u32 {
    assert(commit(salaries, salt) == commitment, "the commitment is wrong");
    for salary in salaries {
        assert(salary >= minimum, "a salary is below the minimum");
    }
    average(salaries)
}

// The four salaries fit into one field element, because their type limits each to 32 bits.
fn commit(salaries: [u32; 4], salt: Field) -> Field {
    let mut packed: Field = 0;
    for salary in salaries {
        packed = packed * 0x100000000 + salary as Field;
    }
    std::hash::poseidon2_permutation([packed, salt, 0, 0])[0]
}

// Returns the average, rounded down.
fn average(salaries: [u32; 4]) -> u32 {
    let mut total: u64 = 0;
    for salary in salaries {
        total += salary as u64;
    }
    // Safety: the two assertions allow only one quotient and one remainder.
    let (quotient, remainder) = unsafe { divide(total, 4) };
    assert(quotient * 4 + remainder == total);
    assert(remainder < 4);
    quotient as u32
}

unconstrained fn divide(a: u64, b: u64) -> (u64, u64) {
    (a / b, a % b)
}
