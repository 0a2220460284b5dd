//! The native functions that a patched witness generator imports.

use std::sync::Arc;

use curves::{Bn254, CurveName, Fr, ScalarField, with_curve};
use wasmi::errors::LinkerError;
use wasmi::{Caller, Linker, TrapCode};

use super::element::{ELEMENT_BYTES, Element, short_constant};
use super::host::Host;

/// The module from which a patched generator imports the functions.
pub(super) const MODULE: &str = "native";

/// Cost of a call, in steps of the interpreter. It counts towards [`super::Limits::steps`].
const STEPS: u64 = 50;
/// Cost of an inversion or an exponentiation.
const SLOW_STEPS: u64 = 5000;

/// The replacement for a function of circom's field library. Each returns `None` if it fails.
#[derive(Clone, Copy)]
pub(super) enum Native {
    /// Converts the element at an address to the long form.
    ToLong(fn(&mut [u8], u32) -> Option<()>),
    /// Takes the address of an element, and returns an `i32`.
    Query(fn(&[u8], u32) -> Option<i32>),
    /// Takes the addresses of the result and of the operand.
    Unary(fn(&mut [u8], u32, u32) -> Option<()>),
    /// Takes the addresses of the result and of two operands.
    Binary(fn(&mut [u8], u32, u32, u32) -> Option<()>),
}

impl Native {
    /// Returns the number of parameters.
    pub(super) fn parameters(self) -> usize {
        match self {
            Self::ToLong(_) | Self::Query(_) => 1,
            Self::Unary(_) => 2,
            Self::Binary(_) => 3,
        }
    }
}

/// Defines a [`Native::Binary`]. With the memory accesses in the same function as the operator, the
/// operands stay in registers.
macro_rules! binary {
    (|$a:ident, $b:ident| $value:expr) => {
        Native::Binary(|memory, result, $a, $b| {
            let $a = Element::<F>::read(memory, $a)?;
            let $b = Element::<F>::read(memory, $b)?;
            Element::<F>::from($value).write(memory, result)
        })
    };
}

/// Like [`binary`], for a [`Native::Unary`].
macro_rules! unary {
    (|$a:ident| $value:expr) => {
        Native::Unary(|memory, result, $a| {
            let $a = Element::<F>::read(memory, $a)?;
            Element::<F>::from($value).write(memory, result)
        })
    };
}

/// The replaced functions. Their names and parameters are the same for each field.
pub(super) const NATIVE: [(&str, Native); 26] = natives::<Fr<Bn254>>();

/// Returns the replaced functions for the field `F`, by their names in circom's library.
const fn natives<F: ScalarField>() -> [(&'static str, Native); 26] {
    [
        (
            "Fr_toLongNormal",
            Native::ToLong(|memory, a| {
                Element::<F>::Long(Element::<F>::read(memory, a)?.integer()).write(memory, a)
            }),
        ),
        (
            "Fr_isTrue",
            Native::Query(|memory, a| Some(Element::<F>::read(memory, a)?.is_true().into())),
        ),
        (
            "Fr_toInt",
            Native::Query(|memory, a| Some(Element::<F>::read(memory, a)?.to_index())),
        ),
        ("Fr_lnot", unary!(|a| !a.is_true())),
        ("Fr_neg", unary!(|a| Element::Short(0).sub(a))),
        ("Fr_bnot", unary!(|a| a.complement())),
        ("Fr_add", binary!(|a, b| a.add(b))),
        ("Fr_sub", binary!(|a, b| a.sub(b))),
        ("Fr_mul", binary!(|a, b| a.mul(b))),
        ("Fr_div", binary!(|a, b| a.div(b))),
        ("Fr_pow", binary!(|a, b| a.pow(b))),
        ("Fr_idiv", binary!(|a, b| a.quotient(b)?)),
        ("Fr_mod", binary!(|a, b| a.remainder(b)?)),
        ("Fr_shl", binary!(|a, b| a.shl(b))),
        ("Fr_shr", binary!(|a, b| a.shr(b))),
        ("Fr_band", binary!(|a, b| a.bitwise(b, |a, b| a & b))),
        ("Fr_bor", binary!(|a, b| a.bitwise(b, |a, b| a | b))),
        ("Fr_bxor", binary!(|a, b| a.bitwise(b, |a, b| a ^ b))),
        ("Fr_eq", binary!(|a, b| a.equals(b))),
        ("Fr_neq", binary!(|a, b| !a.equals(b))),
        ("Fr_lt", binary!(|a, b| a.compare(b).is_lt())),
        ("Fr_leq", binary!(|a, b| a.compare(b).is_le())),
        ("Fr_gt", binary!(|a, b| a.compare(b).is_gt())),
        ("Fr_geq", binary!(|a, b| a.compare(b).is_ge())),
        ("Fr_land", binary!(|a, b| a.is_true() && b.is_true())),
        ("Fr_lor", binary!(|a, b| a.is_true() || b.is_true())),
    ]
}

/// The function that runs an [`Initializer`]. It takes the address of a stack frame, and the index
/// of the initializer.
pub(super) const INITIALIZE: &str = "initialize";

/// A list of constants to copy into the variables of a stack frame.
pub(super) type Initializer = Vec<Assignment>;

/// The assignment of a constant to a variable.
#[derive(Debug, Clone, Copy)]
pub(super) struct Assignment {
    /// Offset of the variable in its stack frame, in bytes.
    pub(super) variable: u32,
    /// Address of the constant.
    pub(super) constant: u32,
}

/// Defines [`INITIALIZE`] and the functions of [`NATIVE`] for a curve.
pub(super) fn define(
    linker: &mut Linker<Host>,
    curve: CurveName,
    initializers: Arc<[Initializer]>,
) -> Result<(), LinkerError> {
    type Guest<'a> = Caller<'a, Host>;

    for (name, native) in with_curve!(curve, E => natives::<Fr<E>>()) {
        let steps = match name {
            "Fr_div" | "Fr_pow" => SLOW_STEPS,
            _ => STEPS,
        };
        match native {
            Native::ToLong(convert) => {
                linker.func_wrap(MODULE, name, move |guest: Guest<'_>, a| {
                    with_memory(guest, steps, |memory| convert(memory, a))
                })
            }
            Native::Query(query) => linker.func_wrap(MODULE, name, move |guest: Guest<'_>, a| {
                with_memory(guest, steps, |memory| query(memory, a))
            }),
            Native::Unary(operator) => {
                linker.func_wrap(MODULE, name, move |guest: Guest<'_>, result, a| {
                    with_memory(guest, steps, |memory| operator(memory, result, a))
                })
            }
            Native::Binary(operator) => {
                linker.func_wrap(MODULE, name, move |guest: Guest<'_>, result, a, b| {
                    with_memory(guest, steps, |memory| operator(memory, result, a, b))
                })
            }
        }?;
    }

    let run = move |guest: Guest<'_>, frame: u32, index: u32| {
        let assignments = initializers.get(index as usize).ok_or_else(invalid)?;
        with_memory(guest, STEPS + assignments.len() as u64, |memory| {
            initialize(memory, frame, assignments)
        })
    };
    linker.func_wrap(MODULE, INITIALIZE, run)?;
    Ok(())
}

fn initialize(memory: &mut [u8], frame: u32, assignments: &[Assignment]) -> Option<()> {
    for Assignment { variable, constant } in assignments {
        let mut value: [u8; ELEMENT_BYTES] = *memory.get(*constant as usize..)?.first_chunk()?;
        if let Some(short) = short_constant(&value) {
            *value.first_chunk_mut()? = u64::from(short).to_le_bytes();
        }
        let address = frame.wrapping_add(*variable);
        *memory.get_mut(address as usize..)?.first_chunk_mut()? = value;
    }
    Some(())
}

/// Charges `steps` if the run has a limit, and calls `operation` with the generator's memory.
#[inline]
fn with_memory<T>(
    mut guest: Caller<'_, Host>,
    steps: u64,
    operation: impl FnOnce(&mut [u8]) -> Option<T>,
) -> Result<T, wasmi::Error> {
    let host = guest.data();
    let memory = host.memory.ok_or_else(invalid)?;
    if host.counts_steps {
        let fuel = guest.get_fuel()?.checked_sub(steps);
        guest.set_fuel(fuel.ok_or(TrapCode::OutOfFuel)?)?;
    }

    operation(memory.data_mut(&mut guest)).ok_or_else(invalid)
}

#[cold]
fn invalid() -> wasmi::Error {
    wasmi::Error::new("an integer was divided by zero, or an index is out of bounds")
}
