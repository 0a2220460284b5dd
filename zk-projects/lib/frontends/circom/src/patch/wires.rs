//! Finds the wires in a generator's memory, which saves a call of `getWitness` for each.

use curves::ScalarField;
use wasm_encoder::{InstructionSink, MemArg};
use wasmparser::{FunctionBody, Operator};

use super::Reader;
use crate::element::{ELEMENT_BYTES, Element};

/// The function that returns a wire's value.
pub(super) const GET_WITNESS: &str = "getWitness";

/// The addresses with which [`GET_WITNESS`] finds a wire.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WireTable {
    /// The list with the number of each wire's signal, as a `u32`.
    numbers: u32,
    /// The list of the signals.
    signals: u32,
}

impl WireTable {
    /// Reads the addresses from [`GET_WITNESS`]. Returns `None` unless it begins as in circom 2.
    pub(super) fn find(body: &FunctionBody<'_>) -> Option<Self> {
        let code = Reader::new(body)?;
        let constant_at = |position: usize| {
            let mut reader = code.clone();
            match std::iter::from_fn(|| reader.next_operator()).nth(position)? {
                (Operator::I32Const { value }, _) => Some(value),
                _ => None,
            }
        };
        let (numbers, signals) = (constant_at(0)?, constant_at(8)?);

        let mut expected = Vec::new();
        let sink = &mut InstructionSink::new(&mut expected);
        let word = MemArg {
            offset: 0,
            align: 2,
            memory_index: 0,
        };
        sink.i32_const(numbers).local_get(0).i32_const(2).i32_shl();
        sink.i32_add().i32_load(word);
        sink.i32_const(ELEMENT_BYTES as i32).i32_mul();
        sink.i32_const(signals).i32_add().local_set(1);
        code.rest.starts_with(&expected).then_some(Self {
            numbers: numbers.cast_unsigned(),
            signals: signals.cast_unsigned(),
        })
    }

    /// Returns the value of a wire, or `None` if it is invalid or outside of `memory`.
    #[inline]
    pub(crate) fn read<F: ScalarField>(self, memory: &[u8], wire: u32) -> Option<F> {
        let entry = self.numbers.checked_add(wire.checked_mul(4)?)?;
        let signal = u32::from_le_bytes(*memory.get(entry as usize..)?.first_chunk()?);
        let offset = signal.checked_mul(ELEMENT_BYTES as u32)?;
        Element::read(memory, self.signals.checked_add(offset)?).map(Element::field)
    }
}
