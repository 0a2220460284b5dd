//! The table of a generator's constants, whose short values become immediate operands.

use wasmparser::{DataKind, Operator, Parser, Payload};

use crate::element::{ELEMENT_BYTES, short_constant};

/// The last data segment, in which circom puts the constants. Its code never writes there.
#[derive(Default)]
pub(super) struct Constants<'a> {
    address: u32,
    bytes: &'a [u8],
}

impl<'a> Constants<'a> {
    pub(super) fn find(wasm: &'a [u8]) -> Option<Self> {
        let segments = Parser::new(0)
            .parse_all(wasm)
            .find_map(|payload| match payload {
                Ok(Payload::DataSection(segments)) => Some(segments),
                _ => None,
            });
        let last = segments?.into_iter().last()?.ok()?;
        let DataKind::Active { offset_expr, .. } = last.kind else {
            return None;
        };
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read().ok()? else {
            return None;
        };
        Some(Self {
            address: value.cast_unsigned(),
            bytes: last.data,
        })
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
