//! Numbers as bits, and functions of bits.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BigInteger, Field, One, PrimeField};

use crate::builder::{Builder, Sum};

/// The bits of a number, from the lowest. The constraints ensure that each sum is 0 or 1.
pub(crate) type Bits = Vec<Sum>;

/// Maximum number of bits of a decomposition. 254 bits could represent both `x` and `x + r`.
pub(crate) const MAX_BITS: usize = 253;

pub(crate) fn constant(value: u64, count: usize) -> Bits {
    let bits = (0..count).map(|i| value >> i & 1);
    bits.map(Sum::constant).collect()
}

/// Returns the number that the bits represent.
pub(crate) fn pack(bits: &[Sum]) -> Sum {
    let powers = std::iter::successors(Some(Fr::one()), |power| Some(power.double()));
    Sum::weighted(powers.zip(bits))
}

/// Enforces `sum < 2^count`, and returns the bits. Costs `count` constraints.
pub(crate) fn decompose(builder: &mut Builder, sum: &Sum, count: usize) -> Bits {
    assert!(count <= MAX_BITS, "the decomposition must be unique");
    let Some(top) = count.checked_sub(1) else {
        builder.enforce_zero(sum);
        return Vec::new();
    };

    let value = builder.value(sum).into_bigint();
    let mut bits: Bits = (0..top)
        .map(|i| match sum.as_constant() {
            Some(_) => Sum::constant(value.get_bit(i)),
            None => builder.wire(Fr::from(value.get_bit(i))),
        })
        .collect();

    // The highest bit is the rest of the sum. This saves the constraint that would compare the sum
    // with its bits.
    let inverse_of_two = Fr::from(Fr::MODULUS_MINUS_ONE_DIV_TWO) + Fr::one();
    bits.push((sum - pack(&bits)) * inverse_of_two.pow([top as u64]));
    bits.iter().for_each(|bit| builder.enforce_bit(bit));
    bits
}

/// Enforces that the bits represent at most the constant whose bit `i` is `limit(i)`. Costs at most
/// one constraint for each bit.
pub(crate) fn enforce_at_most(builder: &mut Builder, bits: &[Sum], limit: impl Fn(usize) -> bool) {
    // Below the lowest 0 of the limit, no bit can exceed it.
    let lowest = (0..bits.len()).find(|i| !limit(*i)).unwrap_or(bits.len());
    // 1 if the number has a 1 at each higher position where the limit has a 1.
    let mut is_equal = Sum::constant(1);
    for (i, bit) in bits.iter().enumerate().skip(lowest).rev() {
        if limit(i) {
            is_equal = builder.multiply(&is_equal, bit);
        } else {
            builder.enforce(&is_equal, bit, &Sum::default());
        }
    }
}

/// Returns the sum of numbers below 2^32, modulo 2^32.
pub(crate) fn add32(builder: &mut Builder, numbers: &[Sum]) -> Bits {
    let carry_bits = numbers.len().next_power_of_two().ilog2() as usize;
    let mut bits = decompose(builder, &Sum::total(numbers), 32 + carry_bits);
    bits.truncate(32);
    bits
}

pub(crate) fn rotate_right(bits: &[Sum], by: usize) -> Bits {
    [&bits[by..], &bits[..by]].concat()
}

pub(crate) fn and(builder: &mut Builder, a: &[Sum], b: &[Sum]) -> Bits {
    let pairs = a.iter().zip(b);
    pairs.map(|(a, b)| builder.multiply(a, b)).collect()
}

pub(crate) fn xor(builder: &mut Builder, a: &[Sum], b: &[Sum]) -> Bits {
    let pairs = a.iter().zip(b);
    pairs.map(|(a, b)| xor_bit(builder, a, b)).collect()
}

fn xor_bit(builder: &mut Builder, a: &Sum, b: &Sum) -> Sum {
    // a + b - 2 a b
    builder.multiply_add(&(a * -Fr::from(2)), b, &(a + b))
}

/// A function of three bits that costs one constraint: `(scale * x + left . bits) * (right . bits -
/// 3) = product . bits`.
///
/// The second factor is not 0 for any bits, so the constraint determines the result `x`. A test
/// tries the eight cases.
pub(crate) struct Ternary {
    scale: u8,
    left: [i8; 3],
    right: [i8; 3],
    product: [i8; 3],
    value: fn([bool; 3]) -> bool,
    /// The same function made of simple gates. It is cheaper if a bit is constant.
    gates: fn(&mut Builder, [&Sum; 3]) -> Sum,
}

/// `a xor b xor c`
pub(crate) const PARITY: Ternary = Ternary {
    scale: 2,
    left: [-1; 3],
    right: [2; 3],
    product: [-1; 3],
    value: |[a, b, c]| a ^ b ^ c,
    gates: |builder, [a, b, c]| {
        let partial = xor_bit(builder, a, b);
        xor_bit(builder, &partial, c)
    },
};

/// The value that at least two of the bits have.
pub(crate) const MAJORITY: Ternary = Ternary {
    scale: 4,
    left: [-1; 3],
    right: [2; 3],
    product: [1; 3],
    value: |[a, b, c]| if b == c { b } else { a },
    gates: |builder, [a, b, c]| {
        let differ = xor_bit(builder, b, c);
        builder.select(&differ, b, a)
    },
};

/// `a xor (not b and c)`, the step chi of Keccak.
pub(crate) const CHI: Ternary = Ternary {
    scale: 1,
    left: [3, -1, -1],
    right: [4, 1, 1],
    product: [4, 2, 0],
    value: |[a, b, c]| a ^ (!b & c),
    gates: |builder, [a, b, c]| {
        let partial = builder.multiply(&b.complement(), c);
        xor_bit(builder, a, &partial)
    },
};

impl Ternary {
    /// Applies the function to each position of three words.
    pub(crate) fn apply(&self, builder: &mut Builder, a: &[Sum], b: &[Sum], c: &[Sum]) -> Bits {
        let [left, right, product] = [self.left, self.right, self.product].map(|k| k.map(Fr::from));
        let scale = Fr::from(self.scale);
        let three = Sum::constant(3);

        let result = |((a, b), c)| {
            let bits: [&Sum; 3] = [a, b, c];
            if bits.iter().any(|bit| bit.as_constant().is_some()) {
                return (self.gates)(builder, bits);
            }

            let values = bits.map(|bit| builder.value(bit).is_one());
            let x = builder.wire(Fr::from((self.value)(values)));
            let dot = |weights: [Fr; 3]| Sum::weighted(weights.into_iter().zip(bits));
            let first = dot(left) + &x * scale;
            builder.enforce(&first, &(dot(right) - &three), &dot(product));
            x
        };
        a.iter().zip(b).zip(c).map(result).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ternary_functions_allow_only_the_right_result() {
        for function in [PARITY, MAJORITY, CHI] {
            for (case, constants) in (0..8).flat_map(|case| (0..8).map(move |mask| (case, mask))) {
                let mut builder = Builder::new();
                let values = [0, 1, 2].map(|i| case >> i & 1 == 1);
                let [a, b, c] = [0, 1, 2].map(|i| match constants >> i & 1 {
                    1 => [Sum::constant(values[i])],
                    _ => [builder.wire(Fr::from(values[i]))],
                });
                let inputs = builder.wires.len();
                let result = function.apply(&mut builder, &a, &b, &c);
                assert_eq!(builder.value(&result[0]), (function.value)(values).into());
                assert_eq!(builder.r1cs.first_unsatisfied(&builder.wires), None);
                // Each constraint is linear in its new wire, so one wrong value shows that there is
                // no second solution.
                for wire in inputs..builder.wires.len() {
                    let mut wrong = builder.wires.clone();
                    wrong[wire] += Fr::one();
                    assert!(builder.r1cs.first_unsatisfied(&wrong).is_some());
                }
            }
        }
    }

    #[test]
    fn comparison_with_a_constant_is_exact() {
        for (limit, number) in (0..32_u64).flat_map(|limit| (0..40).map(move |n| (limit, n))) {
            let mut builder = Builder::new();
            let sum = builder.wire(Fr::from(number));
            let bits = decompose(&mut builder, &sum, 5);
            enforce_at_most(&mut builder, &bits, |i| limit >> i & 1 == 1);
            let is_accepted = builder.r1cs.first_unsatisfied(&builder.wires).is_none();
            assert_eq!(is_accepted, number <= limit, "{number} <= {limit}");
        }
    }
}
