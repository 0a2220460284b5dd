//! The prime fields in assembly for x86-64. A number has four or six words, the lowest first, and
//! is below the modulus, whose highest bit is clear.

#![allow(unsafe_code, reason = "inline assembly")]

use std::arch::asm;

use ark_ff::{BigInt, MontConfig};

use super::{Arithmetic, Element};

/// The numbers that the assembly code reads at `m`.
#[repr(C)]
struct Constants<const N: usize> {
    modulus: [u64; N],
    zero: [u64; N],
    /// `-1 / modulus` modulo 2^64.
    inverse: u64,
}

#[inline(always)]
fn constants<M: MontConfig<N>, const N: usize>() -> *const Constants<N> {
    &const {
        assert!(M::MODULUS.0[N - 1] < (1 << 63) - 1);
        Constants {
            modulus: M::MODULUS.0,
            zero: [0; N],
            inverse: M::INV,
        }
    }
}

#[cold]
#[inline(never)]
fn product_without_adx<M: MontConfig<N>, const N: usize>(
    a: &Element<M, N>,
    b: &Element<M, N>,
) -> Element<M, N> {
    *a * b
}

/// Implements a field of `$n` words, which are in the registers `t0` to `t$last`. The list has each
/// index from 1 on, with its neighbours and its register.
macro_rules! field {
    ($n:literal, $last:literal, $top:ident, $(($before:literal $at:literal $after:literal $t:ident))*) => {
        impl<M: MontConfig<$n>> Arithmetic for Element<M, $n> {
            #[inline(always)]
            fn plus(&self, other: &Self) -> Self {
                let mut sum = [0; $n];
                let mut carry = false;
                for (at, word) in sum.iter_mut().enumerate() {
                    (*word, carry) = self.0.0[at].carrying_add(other.0.0[at], carry);
                }
                // The last word has no carry, and the sum is below twice the modulus.
                field!(@subtract sum, constants::<M, $n>(), $n, $($at $t)*)
            }

            #[inline(always)]
            fn minus(&self, other: &Self) -> Self {
                field!(@subtract self.0.0, other.0.0.as_ptr(), $n, $($at $t)*)
            }

            /// For each word of `other`, the code adds `self` times this word to the result, adds
            /// the multiple of the modulus that makes the lowest word zero, and drops that word.
            /// This is the method CIOS of [Koç, Acar, Kaliski](https://doi.org/10.1109/40.502403),
            /// section 5. One more word is enough. `adox` and `adcx` use separate carry flags for
            /// the low and the high halves of the products.
            #[inline(always)]
            fn times(&self, other: &Self) -> Self {
                if !(is_x86_feature_detected!("adx") && is_x86_feature_detected!("bmi2")) {
                    return product_without_adx(self, other);
                }

                let mut t = [0; $n];
                // SAFETY: the processor has ADX and BMI2. The code reads a number at `a` and at
                // `b`, and the constants at `m`. It changes only the listed registers.
                unsafe {
                    asm!(
                        concat!(".irp row, 0" $(, ", ", $at)*),
                        "mov rdx, [{b} + 8 * \\row]",
                        "xor {low:e}, {low:e}",
                        ".if \\row == 0",
                        // t = a * rdx
                        "mulx {t1}, {t0}, [{a}]",
                        $(
                            concat!("mulx {t", $after, "}, {low}, [{a} + 8 * ", $at, "]"),
                            concat!("adc {t", $at, "}, {low}"),
                        )*
                        concat!("adc {t", $n, "}, 0"),
                        ".else",
                        // t = t + a * rdx
                        concat!("mulx {t", $n, "}, {low}, [{a}]"),
                        "adox {t0}, {low}",
                        $(
                            concat!("adcx {t", $at, "}, {t", $n, "}"),
                            concat!("mulx {t", $n, "}, {low}, [{a} + 8 * ", $at, "]"),
                            concat!("adox {t", $at, "}, {low}"),
                        )*
                        "mov {low:e}, 0",
                        concat!("adcx {t", $n, "}, {low}"),
                        concat!("adox {t", $n, "}, {low}"),
                        ".endif",
                        // t = (t + modulus * rdx) / 2^64, where rdx = -t / modulus modulo 2^64. The
                        // lowest word carries 1 unless it is zero.
                        "mov rdx, {t0}",
                        concat!("imul rdx, [{m} + 16 * ", $n, "]"),
                        "or {low}, -1",
                        "adcx {low}, {t0}",
                        "mulx {t0}, {low}, [{m}]",
                        "adcx {t0}, {t1}",
                        $(
                            concat!("mulx {t", $at, "}, {low}, [{m} + 8 * ", $at, "]"),
                            concat!("adox {t", $before, "}, {low}"),
                            concat!("adcx {t", $at, "}, {t", $after, "}"),
                        )*
                        "mov {low:e}, 0",
                        concat!("adox {t", $last, "}, {low}"),
                        ".endr",
                        a = in(reg) self.0.0.as_ptr(),
                        b = in(reg) other.0.0.as_ptr(),
                        m = in(reg) constants::<M, $n>(),
                        t0 = out(reg) t[0],
                        $($t = out(reg) t[$at],)*
                        $top = out(reg) _,
                        low = out(reg) _,
                        out("rdx") _,
                        options(pure, readonly, nostack),
                    );
                }

                // The result is below twice the modulus. At most one in nine exceeds the modulus, so
                // a branch is faster here.
                match t[$last] < M::MODULUS.0[$last] {
                    true => Self::new_unchecked(BigInt(t)),
                    false => field!(@subtract t, constants::<M, $n>(), $n, $($at $t)*),
                }
            }

            fn inverted(&self) -> Option<Self> {
                super::inverse::<M, $n, { 64 * $n }>(self)
            }
        }
    };

    // Subtracts the number at `$other`, and adds the modulus if the difference is negative.
    (@subtract $number:expr, $other:expr, $n:literal, $($at:literal $t:ident)*) => {{
        let mut t = $number;
        // SAFETY: the code reads a number at `b`, and the constants at `m`. It changes only the
        // listed registers.
        unsafe {
            asm!(
                "sub {t0}, [{b}]",
                $(concat!("sbb {t", $at, "}, [{b} + 8 * ", $at, "]"),)*
                concat!("lea {b}, [{m} + 8 * ", $n, "]"),
                "cmovc {b}, {m}",
                "add {t0}, [{b}]",
                $(concat!("adc {t", $at, "}, [{b} + 8 * ", $at, "]"),)*
                b = inout(reg) $other => _,
                m = in(reg) constants::<M, $n>(),
                t0 = inout(reg) t[0],
                $($t = inout(reg) t[$at],)*
                options(pure, readonly, nostack),
            );
        }
        Self::new_unchecked(BigInt(t))
    }};
}

field!(4, 3, t4, (0 1 2 t1) (1 2 3 t2) (2 3 4 t3));
field!(6, 5, t6, (0 1 2 t1) (1 2 3 t2) (2 3 4 t3) (3 4 5 t4) (4 5 6 t5));
