//! Evaluates polynomials on a coset of their domain.
//!
//! The first transform goes from values to coefficients by decimation in frequency ([Gentleman,
//! Sande][gs]), the second from coefficients to values by decimation in time ([Cooley, Tukey][ct]).
//! The first leaves the coefficients in bit-reversed order, which the second expects, so that
//! nothing must be reordered. Both split the values in the same way, so one recursion computes
//! both, and each small part is finished while it is in the processor's cache.
//!
//! [ct]: https://doi.org/10.1090/S0025-5718-1965-0178586-1
//! [gs]: https://doi.org/10.1145/1464291.1464352

use ark_bn254::Fr;
use ark_ff::{FftField, Field};
use bn254::field::Arithmetic;

/// Smallest number of values for which a transform starts another thread.
const MIN_PARALLEL_SIZE: usize = 1 << 10;

/// A domain of n-th roots of unity and its coset: the 2n-th roots that are not n-th roots.
#[derive(Debug, Clone)]
pub(super) struct CosetDomain {
    /// Twiddle factors. For each power of two h below n, `roots[h..2h]` holds the first h powers
    /// of the primitive 2h-th root of unity.
    roots: Vec<Fr>,
    /// w, w^2, w^4 and so on, where w is the primitive 2n-th root of unity.
    shifts: Vec<Fr>,
}

impl CosetDomain {
    /// Creates the tables for a domain of `size` roots of unity.
    ///
    /// # Panics
    ///
    /// If the size is not a power of two, or above 2^27.
    pub(super) fn for_domain(size: u32) -> Self {
        let root = Fr::get_root_of_unity(2 * u64::from(size))
            .expect("a power of two up to 2^27, as keys were checked for");

        // The upper half of the table has the powers of the primitive n-th root.
        let mut roots = vec![Fr::ONE; size as usize];
        let half = size as usize / 2;
        let step = root.square();
        for at in half + 1..2 * half {
            roots[at] = roots[at - 1].times(&step);
        }

        // Each smaller domain has every second root of the next larger one.
        for at in (1..half).rev() {
            roots[at] = roots[2 * at];
        }

        let squares = std::iter::successors(Some(root), |shift| Some(shift.square()));
        Self {
            roots,
            shifts: squares.take(size.ilog2() as usize).collect(),
        }
    }

    /// Replaces a polynomial's values on the domain by its values on the coset.
    ///
    /// # Panics
    ///
    /// If the number of values is not the size of the domain.
    pub(super) fn extend(&self, values: &mut [Fr]) {
        assert_eq!(values.len(), self.roots.len(), "a value for each root");
        // The values of p(X) on the coset are those of p(w X) on the domain, so coefficient i is
        // multiplied by w^i. The factor 1/n cancels the factor n that `transform` adds.
        self.transform(
            values,
            Fr::ONE / Fr::from(values.len() as u64),
            &self.shifts,
        );
    }

    /// Transforms values to coefficients, multiplies coefficient i by `factor * shifts[0]^i`, and
    /// transforms them back. The result is also multiplied by the number of values.
    fn transform(&self, values: &mut [Fr], factor: Fr, shifts: &[Fr]) {
        let Some((shift, shifts)) = shifts.split_first() else {
            values[0] = values[0].times(&factor);
            return;
        };

        let half = values.len() / 2;
        let (even, odd) = values.split_at_mut(half);
        let roots = &self.roots[half + 1..2 * half];
        separate(even, odd, roots);

        // With s = `shift`, coefficient 2j needs the factor (s^2)^j, and coefficient 2j + 1 needs
        // s (s^2)^j. So both halves continue with s^2, and the odd half gets one more factor s.
        let mut transform_even = || self.transform(even, factor, shifts);
        let mut transform_odd = || self.transform(odd, factor.times(shift), shifts);
        if half < MIN_PARALLEL_SIZE {
            transform_even();
            transform_odd();
        } else {
            rayon::join(transform_even, transform_odd);
        }

        combine(even, odd, roots);
    }
}

/// Turns the two halves of a polynomial's values into twice the values of the polynomials with its
/// even and with its odd coefficients. `roots` are the twiddle factors after the first, which is 1.
fn separate(low: &mut [Fr], high: &mut [Fr], roots: &[Fr]) {
    (low[0], high[0]) = (low[0].plus(&high[0]), low[0].minus(&high[0]));
    // The inverse of the k-th twiddle factor is minus the k-th from the end.
    let pairs = low[1..].iter_mut().zip(&mut high[1..]);
    for ((low, high), root) in pairs.zip(roots.iter().rev()) {
        (*low, *high) = (low.plus(high), high.minus(low).times(root));
    }
}

/// Reverses [`separate`], except for its factor 2.
fn combine(even: &mut [Fr], odd: &mut [Fr], roots: &[Fr]) {
    (even[0], odd[0]) = (even[0].plus(&odd[0]), even[0].minus(&odd[0]));
    let pairs = even[1..].iter_mut().zip(&mut odd[1..]);
    for ((even, odd), root) in pairs.zip(roots) {
        let product = odd.times(root);
        (*even, *odd) = (even.plus(&product), even.minus(&product));
    }
}

#[cfg(test)]
mod tests {
    use ark_ff::UniformRand;
    use ark_poly::{EvaluationDomain, Radix2EvaluationDomain};

    use super::*;

    #[test]
    fn polynomial_values_on_the_coset_match_arkworks() {
        let mut random = ark_std::test_rng();
        for log2 in [0, 1, 2, 3, 7, 12] {
            let size = 1 << log2;
            let mut values: Vec<Fr> = (0..size).map(|_| Fr::rand(&mut random)).collect();
            let domain = Radix2EvaluationDomain::<Fr>::new(size).expect("a small power of two");
            let root = Fr::get_root_of_unity(2 * size as u64).expect("a small power of two");
            let coset = domain.get_coset(root).expect("not zero");
            let expected = coset.fft(&domain.ifft(&values));
            CosetDomain::for_domain(1 << log2).extend(&mut values);
            assert_eq!(values, expected, "2^{log2}");
        }
    }
}
