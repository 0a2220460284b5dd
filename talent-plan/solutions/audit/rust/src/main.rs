mod bits;

use circuit::*;

use bits::to_bits;

/// Requires that `power` is x^5.
fn fifth_power(x: &Number, power: &Number) -> Result<()> {
    let square = x * x;
    let fourth = &square * &square;
    Ok(fourth.mul_equals(x, power)?)
}

/// Requires that `children` are `node` and `sibling` if `bit` is 0, and swapped if it is 1.
fn order(node: &Number, sibling: &Number, bit: &Number, children: &[Number; 2]) -> Result<()> {
    bit.mul_equals(&(bit - constant(1)), &constant(0))?;
    let [left, right] = children;
    left.enforce_equal(&(node + bit * (sibling - node)))?;
    Ok(right.enforce_equal(&(node + sibling - left))?)
}

/// Requires that `slope` is that of the line through two different points of the curve y = x^2.
fn slope(x1: &Number, x2: &Number, slope: &Number) -> Result<()> {
    // Zero has no inverse, so this requires that the points differ.
    let _ = (x2 - x1).inverse()?;

    let y1 = x1 * x1;
    let y2 = x2 * x2;
    Ok(slope.mul_equals(&(x2 - x1), &(y2 - y1))?)
}

/// Requires that `remaining` is left after a payment. All amounts are 0 to 2^16 - 1.
fn payment(balance: &Number, amount: &Number, remaining: &Number) -> Result<()> {
    to_bits(amount, 16)?;
    to_bits(remaining, 16)?;
    Ok(remaining.enforce_equal(&(balance - amount))?)
}

/// Requires that `digit` is the last decimal digit of a number of 16 bits.
///
/// The range checks keep `digit` within 0 to 9, and 10 * quotient + digit from wrapping around.
fn last_digit(number: &Number, digit: &Number) -> Result<()> {
    to_bits(number, 16)?;
    to_bits(digit, 4)?;
    to_bits(&(constant(9) - digit), 4)?;

    let value = || Ok(Fr::from(number.value()?.into_bigint().0[0] / 10));
    let quotient = Number::new_witness(number.cs(), value)?;
    to_bits(&quotient, 16)?;
    Ok(number.enforce_equal(&(constant(10) * quotient + digit))?)
}

/// Requires that `parity` is the lowest bit of `secret`, which can be any number.
///
/// 254 bits could also spell secret + r, where r is the modulus. So the bits must not exceed r - 1.
fn parity(secret: &Number, parity: &Number) -> Result<()> {
    let bits = to_bits(secret, 254)?;

    // `equal` is 1 while all higher bits are equal to those of r - 1.
    let largest = (-Fr::ONE).into_bigint();
    let mut equal = constant(1);
    for (index, bit) in bits.iter().enumerate().rev() {
        if largest.get_bit(index) {
            equal *= bit;
        } else {
            equal.mul_equals(bit, &constant(0))?;
        }
    }

    Ok(parity.enforce_equal(&bits[0])?)
}

fn all(inputs: &mut Inputs) -> Result<()> {
    let mut values = std::collections::HashMap::new();
    for name in "power left right slope remaining digit parity".split(' ') {
        values.insert(name, inputs.public(name)?);
    }
    for name in "x node sibling bit x1 x2 balance amount number secret".split(' ') {
        values.insert(name, inputs.private(name)?);
    }

    let get = |name| &values[name];
    let children = [get("left").clone(), get("right").clone()];

    fifth_power(get("x"), get("power"))?;
    order(get("node"), get("sibling"), get("bit"), &children)?;
    slope(get("x1"), get("x2"), get("slope"))?;
    payment(get("balance"), get("amount"), get("remaining"))?;
    last_digit(get("number"), get("digit"))?;
    parity(get("secret"), get("parity"))
}

fn main() -> Result<()> {
    serve(all)
}
