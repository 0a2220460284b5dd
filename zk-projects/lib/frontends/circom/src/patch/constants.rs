//! The table of a generator's constants, whose short values become immediate operands.

use std::sync::Arc;

use wasm_encoder::Encode;
use wasmparser::{BinaryReader, DataKind, Operator, Parser, Payload};

use crate::element::{ELEMENT_BYTES, short_constant};

/// The last data segment, in which circom puts the constants. Its code never writes there.
///
/// The table can be most of a generator. It is left out of the patched module, which saves two
/// copies.
#[derive(Debug, Clone, Default)]
pub(crate) struct Constants {
    address: u32,
    bytes: Arc<[u8]>,
}

impl Constants {
    /// Returns the table, and the content of the data section without it.
    pub(super) fn split_off(wasm: &[u8]) -> Option<(Self, Vec<u8>)> {
        let segments = Parser::new(0)
            .parse_all(wasm)
            .find_map(|payload| match payload {
                Ok(Payload::DataSection(segments)) => Some(segments),
                _ => None,
            })?;
        let (start, count) = (segments.range().start, segments.count());
        let last = segments.into_iter().last()?.ok()?;
        let DataKind::Active { offset_expr, .. } = last.kind else {
            return None;
        };
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read().ok()? else {
            return None;
        };

        // The section begins with its number of segments.
        let mut earlier = BinaryReader::new(wasm.get(start..last.range.start)?, 0);
        earlier.read_var_u32().ok()?;
        let mut section = Vec::new();
        (count - 1).encode(&mut section);
        section.extend(earlier.read_bytes(earlier.bytes_remaining()).ok()?);

        let constants = Self {
            address: value.cast_unsigned(),
            bytes: last.data.into(),
        };
        Some((constants, section))
    }

    /// Writes the table to a generator's new memory. Returns `None` if it does not fit.
    pub(crate) fn write(&self, memory: &mut [u8]) -> Option<()> {
        let place = memory.get_mut(self.address as usize..)?;
        place
            .get_mut(..self.bytes.len())?
            .copy_from_slice(&self.bytes);
        Some(())
    }

    /// Returns the bits of the constant at `address`, if there is a short one.
    pub(super) fn short_at(&self, address: u32) -> Option<u32> {
        let offset = address.checked_sub(self.address)? as usize;
        let is_element = offset.is_multiple_of(ELEMENT_BYTES);
        short_constant(
            self.bytes
                .get(offset..)?
                .first_chunk()
                .filter(|_| is_element)?,
        )
    }
}
