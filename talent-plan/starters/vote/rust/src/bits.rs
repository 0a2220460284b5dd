use circuit::*;

/// Returns the bits of `number`, lowest first, and requires that it is below 2^`count`.
pub fn to_bits(_number: &Number, _count: usize) -> Result<Vec<Number>> {
    todo!("create the bits, and constrain them")
}

/// Returns the number with these bits. It costs no constraint.
pub fn from_bits(_bits: &[Number]) -> Number {
    todo!("add the bits, each times its power of two")
}
