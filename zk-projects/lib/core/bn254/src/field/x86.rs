//! The prime fields in assembly for x86-64. A number has four words, the lowest first, and is below
//! the modulus.

#![allow(unsafe_code, reason = "inline assembly")]

use std::arch::asm;

use ark_ff::{BigInt, MontConfig};

use super::{Arithmetic, Element};

impl<M: MontConfig<4>> Arithmetic for Element<M> {
    #[inline(always)]
    fn plus(&self, other: &Self) -> Self {
        let mut sum = [0; 4];
        let mut carry = false;
        for (at, word) in sum.iter_mut().enumerate() {
            (*word, carry) = self.0.0[at].carrying_add(other.0.0[at], carry);
        }
        // Both numbers are below 2^254, so the last word has no carry.
        reduced(sum)
    }

    #[inline(always)]
    fn minus(&self, other: &Self) -> Self {
        let mut t = self.0.0;
        // SAFETY: the code reads four words at `b` and at `m`, and changes only the listed
        // registers.
        unsafe {
            asm!(
                "xor {c0:e}, {c0:e}", "xor {c1:e}, {c1:e}", "xor {c2:e}, {c2:e}", "xor {c3:e}, {c3:e}",
                "sub {t0}, [{b}]", "sbb {t1}, [{b} + 8]", "sbb {t2}, [{b} + 16]", "sbb {t3}, [{b} + 24]",
                // Add the modulus if the difference is negative.
                "cmovc {c0}, [{m}]", "cmovc {c1}, [{m} + 8]", "cmovc {c2}, [{m} + 16]", "cmovc {c3}, [{m} + 24]",
                "add {t0}, {c0}", "adc {t1}, {c1}", "adc {t2}, {c2}", "adc {t3}, {c3}",
                b = in(reg) other.0.0.as_ptr(), m = in(reg) constants::<M>().as_ptr(),
                t0 = inout(reg) t[0], t1 = inout(reg) t[1], t2 = inout(reg) t[2], t3 = inout(reg) t[3],
                c0 = out(reg) _, c1 = out(reg) _, c2 = out(reg) _, c3 = out(reg) _,
                options(pure, readonly, nostack),
            );
        }
        Self::new_unchecked(BigInt(t))
    }

    #[inline(always)]
    fn times(&self, other: &Self) -> Self {
        match is_x86_feature_detected!("adx") && is_x86_feature_detected!("bmi2") {
            // SAFETY: the processor has ADX and BMI2.
            true => reduced(unsafe { montgomery_product::<M>(&self.0.0, &other.0.0) }),
            false => product_without_adx(self, other),
        }
    }

    fn inverted(&self) -> Option<Self> {
        super::inverse(self)
    }
}

#[cold]
#[inline(never)]
fn product_without_adx<M: MontConfig<4>>(a: &Element<M>, b: &Element<M>) -> Element<M> {
    *a * b
}

/// Returns the words of the modulus, and `-1 / modulus` modulo 2^64.
#[inline(always)]
fn constants<M: MontConfig<4>>() -> &'static [u64; 5] {
    &const {
        let [m0, m1, m2, m3] = M::MODULUS.0;
        assert!(m3 < 1 << 62, "this module needs a modulus below 2^254");
        [m0, m1, m2, m3, M::INV]
    }
}

/// Reduces a number that is below twice the modulus.
#[inline(always)]
fn reduced<M: MontConfig<4>>(number: [u64; 4]) -> Element<M> {
    let mut t = number;
    // SAFETY: the code reads four words at `m`, and changes only the listed registers.
    unsafe {
        asm!(
            "sub {d0}, [{m}]", "sbb {d1}, [{m} + 8]", "sbb {d2}, [{m} + 16]", "sbb {d3}, [{m} + 24]",
            "cmovnc {t0}, {d0}", "cmovnc {t1}, {d1}", "cmovnc {t2}, {d2}", "cmovnc {t3}, {d3}",
            m = in(reg) constants::<M>().as_ptr(),
            t0 = inout(reg) t[0], t1 = inout(reg) t[1], t2 = inout(reg) t[2], t3 = inout(reg) t[3],
            d0 = inout(reg) number[0] => _, d1 = inout(reg) number[1] => _, d2 = inout(reg) number[2] => _, d3 = inout(reg) number[3] => _,
            options(pure, readonly, nostack),
        );
    }
    Element::new_unchecked(BigInt(t))
}

/// Returns a number below twice the modulus that is congruent to `a b / 2^256`.
///
/// For each word of `b`, the code adds `a` times this word to the result, adds the multiple of the
/// modulus that makes the lowest word zero, and drops that word. This is the method CIOS of [Koç, Acar, Kaliski](https://doi.org/10.1109/40.502403), section 5. The modulus is below 2^254, so
/// five words are enough. `adox` and `adcx` use separate carry flags for the low and the high
/// halves of the products.
///
/// # Safety
///
/// The processor must have ADX and BMI2.
#[inline(always)]
unsafe fn montgomery_product<M: MontConfig<4>>(a: &[u64; 4], b: &[u64; 4]) -> [u64; 4] {
    let mut t = [0; 4];
    // SAFETY: the code reads four words at `a` and at `b`, and five at `m`. It changes only the
    // listed registers.
    unsafe {
        asm!(
            ".irp offset, 0, 8, 16, 24",
            "mov rdx, [{b} + \\offset]",
            ".if \\offset == 0",
            // t = a * rdx
            "mulx {t1}, {t0}, [{a}]",
            "mulx {t2}, {low}, [{a} + 8]",  "add {t1}, {low}",
            "mulx {t3}, {low}, [{a} + 16]", "adc {t2}, {low}",
            "mulx {t4}, {low}, [{a} + 24]", "adc {t3}, {low}", "adc {t4}, 0",
            ".else",
            // t = t + a * rdx
            "xor {zero:e}, {zero:e}",
            "mulx {t4}, {low}, [{a}]",      "adox {t0}, {low}", "adcx {t1}, {t4}",
            "mulx {t4}, {low}, [{a} + 8]",  "adox {t1}, {low}", "adcx {t2}, {t4}",
            "mulx {t4}, {low}, [{a} + 16]", "adox {t2}, {low}", "adcx {t3}, {t4}",
            "mulx {t4}, {low}, [{a} + 24]", "adox {t3}, {low}", "adcx {t4}, {zero}", "adox {t4}, {zero}",
            ".endif",
            // t = (t + modulus * rdx) / 2^64, where rdx = -t / modulus modulo 2^64
            "mov rdx, {t0}",
            "imul rdx, [{m} + 32]",
            "xor {zero:e}, {zero:e}",
            "mulx {high}, {low}, [{m}]",    "adcx {low}, {t0}", "mov {t0}, {high}", "adcx {t0}, {t1}",
            "mulx {t1}, {low}, [{m} + 8]",  "adox {t0}, {low}", "adcx {t1}, {t2}",
            "mulx {t2}, {low}, [{m} + 16]", "adox {t1}, {low}", "adcx {t2}, {t3}",
            "mulx {t3}, {low}, [{m} + 24]", "adox {t2}, {low}", "adcx {t3}, {t4}", "adox {t3}, {zero}",
            ".endr",
            a = in(reg) a.as_ptr(), b = in(reg) b.as_ptr(), m = in(reg) constants::<M>().as_ptr(),
            t0 = out(reg) t[0], t1 = out(reg) t[1], t2 = out(reg) t[2], t3 = out(reg) t[3], t4 = out(reg) _,
            low = out(reg) _, high = out(reg) _, zero = out(reg) _, out("rdx") _,
            options(pure, readonly, nostack),
        );
    }
    t
}
