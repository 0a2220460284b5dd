//! Rewrites a witness generator so that the interpreter runs it many times faster.
//!
//! A generator spends over 90 % of its time in a library for field elements, which is the same in
//! all releases of circom 2. The patched generator imports [native](super::native) replacements for
//! that library, and [`body`] rewrites each call.
//!
//! A generator with any other library, or without the names of its functions, runs unchanged.

mod body;
mod constants;
#[cfg(test)]
mod tests;
mod wires;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use curves::CurveName;
use proof::digest::Digest;
use wasm_encoder::{
    CodeSection, ConstExpr, ElementSection, Elements, Encode, EntityType, ExportKind,
    ExportSection, RawSection,
};
use wasmparser::{
    BinaryReader, CodeSectionReader, ElementItems, ElementKind, ElementSectionReader,
    ExportSectionReader, ExternalKind, FunctionBody, Operator, Parser, Payload,
};

use super::names::function_names;
use super::native::{INITIALIZE, Initializer, MODULE, NATIVE, Native};
use wires::GET_WITNESS;

pub(super) use constants::Constants;
pub(super) use wires::WireTable;

/// The first and the last function of the library.
const LIBRARY_FIRST: &str = "Fr_int_copy";
const LIBRARY_LAST: &str = "Fr_lnot";
/// The result of [`fingerprint`] for each curve's library in circom 2.0.0 to 2.3.0.
const FINGERPRINTS: [(CurveName, &str); 2] = [
    (
        CurveName::Bn254,
        "3771895c8e2d2d9f8fb881ee393444ce6e74e74a85152a0a0f4f9467d684058b",
    ),
    (
        CurveName::Bls12_381,
        "198db5b83ca881426e23dace003e144307f184ae5545f2a2d756a4a9a1e07db1",
    ),
];

/// The function that copies a field element. It takes the addresses of the target and the source.
const COPY: &str = "Fr_copy";

/// The encodings of a function type and of the type `i32`.
const FUNCTION_TYPE: u8 = 0x60;
const I32: u8 = 0x7f;

/// A patched generator.
#[derive(Default)]
pub(super) struct Patched {
    /// The module, which is not validated.
    pub(super) wasm: Vec<u8>,
    /// The curve whose field library was replaced.
    pub(super) curve: Option<CurveName>,
    pub(super) initializers: Vec<Initializer>,
    pub(super) constants: Constants,
    pub(super) wires: Option<WireTable>,
}

/// The indexes of a generator's functions, before and after the patch.
struct Functions {
    /// Number of the original imports, which have the first indexes. The native functions follow.
    imported: u32,
    /// Original indexes of the library's functions.
    library: RangeInclusive<u32>,
    /// Original index of [`COPY`].
    copy: u32,
    /// Original index of [`GET_WITNESS`].
    get_witness: u32,
    /// The position in [`NATIVE`] of each replaced function, by its original index.
    replaced: BTreeMap<u32, usize>,
}

impl Functions {
    /// Finds the library's functions by their names. Leaves `imported` at 0.
    fn find(wasm: &[u8]) -> Option<Self> {
        let names = function_names(wasm)?;
        let index_of = |wanted: &str| Some(names.iter().find(|(_, name)| *name == wanted)?.0);

        let replaced = NATIVE.iter().enumerate();
        let replaced = replaced.map(|(position, (name, _))| Some((index_of(name)?, position)));
        Some(Self {
            imported: 0,
            library: index_of(LIBRARY_FIRST)?..=index_of(LIBRARY_LAST)?,
            copy: index_of(COPY)?,
            get_witness: index_of(GET_WITNESS)?,
            replaced: replaced.collect::<Option<_>>()?,
        })
    }

    /// Returns the new index of a function.
    fn renumbered(&self, index: u32) -> u32 {
        if index < self.imported {
            index
        } else {
            index.saturating_add(NATIVE.len() as u32 + 1)
        }
    }

    /// Returns the index of the function at `position` in [`NATIVE`].
    fn native(&self, position: usize) -> u32 {
        self.imported + position as u32
    }

    /// Returns the index of [`INITIALIZE`].
    fn initialize(&self) -> u32 {
        self.native(NATIVE.len())
    }
}

/// Patches the generator `wasm`. Returns `None` if it is malformed, or its library is unknown.
pub(super) fn patch(wasm: &[u8]) -> Option<Patched> {
    let mut functions = Functions::find(wasm)?;
    let (constants, other_data) = Constants::split_off(wasm)?;

    // The number of parameters of each type, and then of each function with a body.
    let mut types = Vec::new();
    let mut parameters = Vec::new();

    let mut module = wasm_encoder::Module::new();
    let mut initializers = Vec::new();
    let mut wires = None;
    let mut curve = None;
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.ok()?;
        let Some((id, range)) = payload.as_section() else {
            continue;
        };
        let original = wasm.get(range)?;
        let raw = |data| RawSection { id, data };

        match payload {
            Payload::CustomSection(_) => {}
            Payload::TypeSection(section) => {
                for signature in section.into_iter_err_on_gc_types() {
                    types.push(signature.ok()?.params().len() as u32);
                }
                module.section(&raw(&append(original, &native_types())?));
            }
            // A generator that imports anything but functions is rejected when it starts.
            Payload::ImportSection(section) => {
                functions.imported = section.count();
                let imports = native_imports(types.len() as u32);
                module.section(&raw(&append(original, &imports)?));
            }
            Payload::FunctionSection(section) => {
                for type_index in section {
                    parameters.push(*types.get(type_index.ok()? as usize)?);
                }
                module.section(&raw(original));
            }
            Payload::ExportSection(section) => {
                module.section(&exports(section, &functions)?);
            }
            Payload::ElementSection(section) => {
                module.section(&elements(section, &functions)?);
            }
            Payload::CodeSectionStart { .. } => {
                let bodies = CodeSectionReader::new(BinaryReader::new(original, 0)).ok()?;
                let bodies: Vec<_> = bodies.into_iter().collect::<Result<_, _>>().ok()?;
                curve = Some(library_curve(&bodies, &functions)?);
                let get_witness = functions.get_witness.checked_sub(functions.imported)?;
                wires = WireTable::find(bodies.get(get_witness as usize)?);

                let mut code = CodeSection::new();
                for (body, count) in bodies.iter().zip(&parameters) {
                    let lists = &mut initializers;
                    code.raw(&body::rewrite(body, *count, &functions, &constants, lists)?);
                }
                module.section(&code);
            }
            Payload::DataSection(_) => {
                module.section(&raw(&other_data));
            }
            _ => {
                module.section(&raw(original));
            }
        }
    }

    Some(Patched {
        wasm: module.finish(),
        curve: Some(curve?),
        initializers,
        constants,
        wires,
    })
}

/// Returns the curve of the generator's field library, or `None` if the library is unknown.
fn library_curve(bodies: &[FunctionBody<'_>], functions: &Functions) -> Option<CurveName> {
    let found = fingerprint(bodies, functions)?;
    let (curve, _) = FINGERPRINTS.iter().find(|(_, known)| *known == found)?;
    Some(*curve)
}

/// Hashes the instructions of the library. Calls are counted from the first function with a body,
/// because the number of imports differs between releases.
fn fingerprint(bodies: &[FunctionBody<'_>], functions: &Functions) -> Option<String> {
    let imported = functions.imported;
    let mut instructions = Vec::new();
    for index in functions.library.clone() {
        let body = bodies.get(index.checked_sub(imported)? as usize)?;
        let mut reader = Reader::new(body)?;
        while let Some((operator, bytes)) = reader.next_operator() {
            match operator {
                Operator::Call { function_index } => {
                    instructions.extend(function_index.wrapping_sub(imported).to_le_bytes());
                }
                _ => instructions.extend(bytes),
            }
        }
    }
    Some(Digest::of(&instructions).to_string())
}

/// Reads the operators of a function together with their encodings.
#[derive(Clone)]
struct Reader<'a> {
    /// The bytes that are not read yet.
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn new(body: &FunctionBody<'a>) -> Option<Self> {
        let operators = body.get_operators_reader().ok()?;
        let locals_bytes = operators.original_position() - body.range().start;
        let rest = &body.as_bytes()[locals_bytes..];
        Some(Self { rest })
    }

    /// Returns `None` at the end, and at a malformed operator.
    #[inline]
    fn next_operator(&mut self) -> Option<(Operator<'a>, &'a [u8])> {
        let mut reader = BinaryReader::new(self.rest, 0);
        let operator = reader.read_operator().ok()?;
        let bytes = self.rest.split_off(..reader.current_position())?;
        Some((operator, bytes))
    }
}

/// Returns the encoded type of each native function, and then that of [`INITIALIZE`].
fn native_types() -> Vec<Vec<u8>> {
    let encode = |parameters: usize, results: usize| {
        let list = |count: usize| [vec![count as u8], vec![I32; count]].concat();
        [vec![FUNCTION_TYPE], list(parameters), list(results)].concat()
    };
    let types = NATIVE.iter().map(|(_, native)| {
        let results = usize::from(matches!(native, Native::Query(_)));
        encode(native.parameters(), results)
    });
    types.chain([encode(2, 0)]).collect()
}

/// Returns the encoded imports that belong to [`native_types`].
fn native_imports(first_type: u32) -> Vec<Vec<u8>> {
    let names = NATIVE.iter().map(|(name, _)| *name).chain([INITIALIZE]);
    let encode = |(name, type_index): (&str, u32)| {
        let mut entry = Vec::new();
        MODULE.encode(&mut entry);
        name.encode(&mut entry);
        EntityType::Function(type_index).encode(&mut entry);
        entry
    };
    names.zip(first_type..).map(encode).collect()
}

fn exports(original: ExportSectionReader<'_>, functions: &Functions) -> Option<ExportSection> {
    let mut section = ExportSection::new();
    for export in original {
        let wasmparser::Export { name, kind, index } = export.ok()?;
        match kind {
            ExternalKind::Func => {
                section.export(name, ExportKind::Func, functions.renumbered(index))
            }
            ExternalKind::Memory => section.export(name, ExportKind::Memory, index),
            _ => return None,
        };
    }
    Some(section)
}

/// Renumbers the content of the table through which a generator calls templates of unknown type.
fn elements(original: ElementSectionReader<'_>, functions: &Functions) -> Option<ElementSection> {
    let mut section = ElementSection::new();
    for element in original {
        let element = element.ok()?;
        let (
            ElementKind::Active {
                table_index,
                offset_expr,
            },
            ElementItems::Functions(items),
        ) = (element.kind, element.items)
        else {
            return None;
        };
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read().ok()? else {
            return None;
        };

        let items = items
            .into_iter()
            .map(|index| Some(functions.renumbered(index.ok()?)));
        let items = Elements::Functions(items.collect::<Option<_>>()?);
        section.active(table_index, &ConstExpr::i32_const(value), items);
    }
    Some(section)
}

/// Returns an encoded vector, such as the content of a section, with more entries at its end.
fn append(vector: &[u8], entries: &[Vec<u8>]) -> Option<Vec<u8>> {
    // A vector begins with its number of entries, in an encoding of variable length.
    let mut reader = BinaryReader::new(vector, 0);
    let count = reader.read_var_u32().ok()?;

    let mut longer = Vec::new();
    count.checked_add(entries.len() as u32)?.encode(&mut longer);
    longer.extend(&vector[reader.current_position()..]);
    longer.extend(entries.concat());
    Some(longer)
}
