//! Arithmetic modulo a prime of up to 64 bits.

/// Returns the x below `prime` with b * x = a modulo `prime`, or `None` if b is 0. Both a and b are
/// below `prime`.
pub fn divide_mod(a: u64, b: u64, prime: u64) -> Option<u64> {
    if b == 0 {
        return None;
    }

    let multiply = |x: u64, y: u64| (u128::from(x) * u128::from(y) % u128::from(prime)) as u64;

    // By Fermat's little theorem, b^(prime - 2) is the inverse of b.
    let mut result = a;
    let mut square = b;
    let mut exponent = prime - 2;
    while exponent > 0 {
        if exponent % 2 == 1 {
            result = multiply(result, square);
        }
        square = multiply(square, square);
        exponent /= 2;
    }
    Some(result)
}
