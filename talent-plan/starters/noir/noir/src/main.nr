// Proves the average of four secret salaries, and that none is below a minimum. See zk-noir.md.
fn main(salaries: [u32; 4], salt: Field, commitment: Field, minimum: u32) -> pub u32 {
    average(salaries)
}

// Returns the average, rounded down. This function has two faults, which the stages will show you.
fn average(salaries: [u32; 4]) -> u32 {
    let total = (salaries[0] + salaries[1] + salaries[2] + salaries[3]) as u64;
    // Safety: nothing checks the results yet.
    let (quotient, remainder) = unsafe { divide(total, 4) };
    quotient as u32
}

unconstrained fn divide(a: u64, b: u64) -> (u64, u64) {
    (a / b, a % b)
}
