use circuit::*;

/// Returns the bits of `number`, lowest first, and requires that it is below 2^`count`.
pub fn to_bits(number: &Number, count: usize) -> Result<Vec<Number>> {
    let mut bits = Vec::new();
    for index in 0..count {
        let value = || Ok(Fr::from(number.value()?.into_bigint().get_bit(index)));
        let bit = Number::new_witness(number.cs(), value)?;
        bit.mul_equals(&(&bit - constant(1)), &constant(0))?;
        bits.push(bit);
    }

    from_bits(&bits).enforce_equal(number)?;
    Ok(bits)
}

/// Returns the number with these bits. It costs no constraint.
pub fn from_bits(bits: &[Number]) -> Number {
    bits.iter().rfold(constant(0), |sum, bit| &sum + &sum + bit)
}
