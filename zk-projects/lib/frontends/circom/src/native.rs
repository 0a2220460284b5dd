//! Replaces the field arithmetic of a witness generator with native code.
//!
//! Every program of circom 2 contains the same library for numbers of 256 bits. Interpreting it
//! takes most of the time, mainly for inversions and products. [`patch`] finds these functions by
//! their names, and replaces their bodies with calls through a new table, which [`install`] fills
//! with native functions. A new import would be simpler to call, but would change the index of
//! every function.
//!
//! Each component also copies all its constants, one call for each: a Poseidon hash makes about
//! 20,000 such calls. The patch replaces each of them with the instruction `memory.copy`.
//!
//! A program without names runs unchanged.

use std::collections::BTreeMap;

use ark_bn254::Fr;
use ark_ff::{BigInt, BigInteger, Field, PrimeField};
use wasm_encoder::{CodeSection, Encode, ExportKind, Function, InstructionSink, RawSection};
use wasmi::{Caller, Func, Instance, Ref, Store, TrapCode};
use wasmparser::{
    BinaryReader, CodeSectionReader, FunctionBody, KnownCustom, Name, Operator, Parser, Payload,
};

/// The name under which a patched program exports the new table.
const TABLE: &str = "native functions";

/// The function that copies a field element. It takes the addresses of the target and the source.
const COPY: &str = "Fr_copy";
/// Size of a field element in a program's memory: a header of 8 bytes, and 256 bits.
const ELEMENT_BYTES: i32 = 40;

/// A function of circom's library, and its replacement.
struct Native {
    name: &'static str,
    /// Number of parameters. Each is the address of a number.
    parameters: u8,
    /// Cost of one call, in steps of the interpreter. It counts towards the program's limit.
    steps: u64,
    /// The replacement. Returns `None` if an argument is invalid.
    run: fn(&mut [u8], [u32; 4]) -> Option<()>,
}

/// The functions with `F1m` in their names take and return numbers in the Montgomery form, in which
/// arkworks also stores them.
const NATIVE: [Native; 7] = [
    Native {
        name: "Fr_F1m_add",
        parameters: 3,
        steps: 20,
        run: |memory, [a, b, sum, _]| {
            write_element(memory, sum, element(memory, a)? + element(memory, b)?)
        },
    },
    Native {
        name: "Fr_F1m_sub",
        parameters: 3,
        steps: 20,
        run: |memory, [a, b, difference, _]| {
            let value = element(memory, a)? - element(memory, b)?;
            write_element(memory, difference, value)
        },
    },
    Native {
        name: "Fr_F1m_mul",
        parameters: 3,
        steps: 30,
        run: |memory, [a, b, product, _]| {
            write_element(memory, product, element(memory, a)? * element(memory, b)?)
        },
    },
    Native {
        name: "Fr_F1m_square",
        parameters: 2,
        steps: 30,
        run: |memory, [a, square, ..]| write_element(memory, square, element(memory, a)?.square()),
    },
    Native {
        name: "Fr_F1m_fromMontgomery",
        parameters: 2,
        steps: 30,
        run: |memory, [a, plain, ..]| write(memory, plain, element(memory, a)?.into_bigint()),
    },
    Native {
        name: "Fr_int_inverseMod",
        parameters: 3,
        steps: 2000,
        run: invert,
    },
    Native {
        name: "Fr_int_div",
        parameters: 4,
        steps: 500,
        run: divide,
    },
];

/// Inverts an integer modulo r. As in circom, the inverse of 0 is 0.
fn invert(memory: &mut [u8], [number, modulus, inverse, _]: [u32; 4]) -> Option<()> {
    if read(memory, modulus)? != Fr::MODULUS {
        return None;
    }
    // This argument is not in the Montgomery form: `element` only reduces it, and `.0` takes the
    // limbs back unconverted.
    let number = Fr::from_bigint(element(memory, number)?.0)?;
    write(
        memory,
        inverse,
        number.inverse().unwrap_or_default().into_bigint(),
    )
}

/// Divides two integers, bit by bit. The address 0 means that the caller does not need that result.
fn divide(memory: &mut [u8], [dividend, divisor, quotient_at, rest_at]: [u32; 4]) -> Option<()> {
    let mut rest = read(memory, dividend)?;
    let divisor = read(memory, divisor)?;
    if divisor.is_zero() {
        return None;
    }

    let mut quotient = BigInt::<4>::zero();
    for shift in (0..=rest.num_bits().saturating_sub(divisor.num_bits())).rev() {
        let multiple = divisor << shift;
        if rest >= multiple {
            rest.sub_with_borrow(&multiple);
            quotient.0[shift as usize / 64] |= 1 << (shift % 64);
        }
    }

    for (address, number) in [(quotient_at, quotient), (rest_at, rest)] {
        if address != 0 {
            write(memory, address, number)?;
        }
    }
    Some(())
}

/// Reads a little-endian integer of 256 bits.
pub(super) fn read(memory: &[u8], address: u32) -> Option<BigInt<4>> {
    let (limbs, _) = memory
        .get(address as usize..)?
        .first_chunk::<32>()?
        .as_chunks::<8>();
    Some(BigInt(std::array::from_fn(|index| {
        u64::from_le_bytes(limbs[index])
    })))
}

/// Reads a field element in the Montgomery form.
fn element(memory: &[u8], address: u32) -> Option<Fr> {
    let mut number = read(memory, address)?;
    while number >= Fr::MODULUS {
        number.sub_with_borrow(&Fr::MODULUS);
    }
    Some(Fr::new_unchecked(number))
}

/// Writes a field element in the Montgomery form.
fn write_element(memory: &mut [u8], address: u32, element: Fr) -> Option<()> {
    write(memory, address, element.0)
}

fn write(memory: &mut [u8], address: u32, number: BigInt<4>) -> Option<()> {
    let bytes = memory
        .get_mut(address as usize..)?
        .first_chunk_mut::<32>()?;
    bytes.copy_from_slice(number.0.map(u64::to_le_bytes).as_flattened());
    Some(())
}

/// Fills the table of a patched program. Does nothing for other programs.
pub(super) fn install<T: 'static>(
    store: &mut Store<T>,
    instance: Instance,
) -> Result<(), wasmi::Error> {
    let Some(table) = instance.get_table(&*store, TABLE) else {
        return Ok(());
    };
    let Some(memory) = instance.get_memory(&*store, "memory") else {
        return Ok(());
    };

    for (slot, Native { steps, run, .. }) in (0..).zip(NATIVE) {
        let call = move |mut caller: Caller<'_, T>,
                         a: u32,
                         b: u32,
                         c: u32,
                         d: u32|
              -> Result<(), wasmi::Error> {
            let fuel = caller.get_fuel()?.checked_sub(steps);
            caller.set_fuel(fuel.ok_or(TrapCode::OutOfFuel)?)?;
            run(memory.data_mut(&mut caller), [a, b, c, d]).ok_or_else(|| {
                wasmi::Error::new("an integer was divided by zero, or an address is invalid")
            })
        };
        let function = Func::wrap(&mut *store, call);
        table.set(&mut *store, slot, Ref::Func(function.into()))?;
    }
    Ok(())
}

/// The new type: a function with four parameters of type `i32`, and no result.
const NEW_TYPE: [u8; 7] = [0x60, 4, 0x7f, 0x7f, 0x7f, 0x7f, 0];
/// The new table: references to functions, with a minimum length and no maximum.
const NEW_TABLE: [u8; 3] = [0x70, 0, NATIVE.len() as u8];

/// Returns a program that calls the native functions, or `None` if `wasm` is malformed or has no
/// names. The result is not validated.
pub(super) fn patch(wasm: &[u8]) -> Option<Vec<u8>> {
    let names = function_names(wasm)?;
    let slots = slots(&names);
    let &(copy, _) = names.iter().find(|(_, name)| *name == COPY)?;

    let mut new_type = None;
    let mut new_table = None;
    let mut imported = 0;

    let mut module = wasm_encoder::Module::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.ok()?;
        let Some((id, range)) = payload.as_section() else {
            continue;
        };

        let mut data = wasm.get(range)?.to_vec();
        match payload {
            Payload::CustomSection(_) => continue,
            Payload::TypeSection(_) => new_type = Some(append(&mut data, &NEW_TYPE)?),
            // A program that imports anything but functions is refused when it starts.
            Payload::ImportSection(imports) => imported = imports.count(),
            Payload::TableSection(_) => new_table = Some(append(&mut data, &NEW_TABLE)?),
            Payload::ExportSection(_) => {
                append(&mut data, &export(TABLE, ExportKind::Table, new_table?))?;
            }
            Payload::CodeSectionStart { .. } => {
                let mut code = CodeSection::new();
                for body in CodeSectionReader::new(BinaryReader::new(&data, 0)).ok()? {
                    // Imported functions have the first indexes, and no bodies.
                    match slots.get(&code.len().checked_add(imported)?) {
                        Some(slot) => code.function(&native_call(*slot, new_type?, new_table?)),
                        None => code.raw(&inline_copies(&body.ok()?, copy)?),
                    };
                }
                module.section(&code);
                continue;
            }
            _ => {}
        }
        module.section(&RawSection { id, data: &data });
    }
    Some(module.finish())
}

/// Returns a map from the index of each replaced function to its position in [`NATIVE`].
fn slots(names: &[(u32, &str)]) -> BTreeMap<u32, u8> {
    let slots = names.iter().filter_map(|&(index, name)| {
        let mut natives = (0..).zip(&NATIVE);
        let (slot, _) = natives.find(|(_, native)| native.name == name)?;
        Some((index, slot))
    });
    slots.collect()
}

/// Returns `body` with `memory.copy` in place of each call of the function with the index `copy`.
fn inline_copies(body: &FunctionBody<'_>, copy: u32) -> Option<Vec<u8>> {
    let old = body.as_bytes();
    let base = body.range().start;
    let mut new = Vec::new();
    let mut done = 0;

    let mut operators = body.get_operators_reader().ok()?;
    while !operators.eof() {
        let (operator, position) = operators.read_with_offset().ok()?;
        if matches!(operator, Operator::Call { function_index } if function_index == copy) {
            new.extend(&old[done..position - base]);
            done = operators.original_position() - base;

            // The two addresses are on the stack already.
            let mut code = InstructionSink::new(&mut new);
            code.i32_const(ELEMENT_BYTES).memory_copy(0, 0);
        }
    }

    new.extend(&old[done..]);
    Some(new)
}

/// Returns the index and the name of each function, from the custom section `name`. Returns `None`
/// if `wasm` is malformed or has no names.
pub(super) fn function_names(wasm: &[u8]) -> Option<Vec<(u32, &str)>> {
    for payload in Parser::new(0).parse_all(wasm) {
        if let Payload::CustomSection(section) = payload.ok()?
            && let KnownCustom::Name(parts) = section.as_known()
        {
            for part in parts {
                if let Name::Function(names) = part.ok()? {
                    let names = names.into_iter().map(Result::ok);
                    return names.map(|one| Some((one?.index, one?.name))).collect();
                }
            }
        }
    }
    None
}

/// Returns a function that passes its parameters to the native function in `slot` of the table.
fn native_call(slot: u8, new_type: u32, new_table: u32) -> Function {
    let mut function = Function::new([]);
    let mut code = function.instructions();
    // All native functions have one type with four parameters. The unused ones get 0.
    for index in 0..4 {
        if index < NATIVE[usize::from(slot)].parameters {
            code.local_get(index.into());
        } else {
            code.i32_const(0);
        }
    }
    code.i32_const(slot.into());
    code.call_indirect(new_table, new_type).end();
    function
}

/// Encodes an entry of the export section.
fn export(name: &str, kind: ExportKind, index: u32) -> Vec<u8> {
    let mut entry = Vec::new();
    name.encode(&mut entry);
    kind.encode(&mut entry);
    index.encode(&mut entry);
    entry
}

/// Appends an encoded entry to the content of a section, and returns the entry's index.
fn append(section: &mut Vec<u8>, entry: &[u8]) -> Option<u32> {
    // A section begins with its number of entries, in an encoding of variable length.
    let mut reader = BinaryReader::new(section, 0);
    let index = reader.read_var_u32().ok()?;
    let mut count = Vec::new();
    index.checked_add(1)?.encode(&mut count);
    *section = [&count, &section[reader.current_position()..], entry].concat();
    Some(index)
}

#[cfg(test)]
mod tests {
    use wasm_encoder::SectionId;
    use wasmi::{Engine, Module};

    use super::*;
    use crate::Limits;
    use crate::instance::Run;
    use crate::tests::golden;

    /// Returns a program that exports each function of [`NATIVE`] under its name.
    fn with_exports(wasm: &[u8]) -> Vec<u8> {
        let slots = slots(&function_names(wasm).unwrap());
        assert_eq!(slots.len(), NATIVE.len());
        let mut module = wasm_encoder::Module::new();
        let payloads = Parser::new(0).parse_all(wasm);
        for (id, range) in payloads.filter_map(|payload| payload.unwrap().as_section()) {
            let mut data = wasm[range].to_vec();
            for (index, slot) in slots.iter().filter(|_| id == SectionId::Export as u8) {
                let name = NATIVE[usize::from(*slot)].name;
                append(&mut data, &export(name, ExportKind::Func, *index)).unwrap();
            }
            module.section(&RawSection { id, data: &data });
        }
        module.finish()
    }

    /// Calls a function with two numbers, and returns the numbers at the addresses of its results.
    fn results(run: &mut Run, native: &Native, numbers: [Fr; 2]) -> Option<[BigInt<4>; 2]> {
        let [a, b, c, d] = [0, 1, 2, 3].map(|index| 60_000 + 32 * index);
        let b_value = if native.name == "Fr_int_inverseMod" {
            Fr::MODULUS
        } else {
            numbers[1].into_bigint()
        };
        for (at, value) in [
            (a, numbers[0].into_bigint()),
            (b, b_value),
            (c, BigInt::one()),
            (d, BigInt::one()),
        ] {
            write(run.memory(), at, value).unwrap();
        }
        let called: Result<(), _> = match native.parameters {
            2 => run.call(native.name, (a, c)),
            3 => run.call(native.name, (a, b, c)),
            _ => run.call(native.name, (a, b, c, d)),
        };
        called
            .ok()
            .map(|()| [c, d].map(|at| read(run.memory(), at).unwrap()))
    }

    #[test]
    fn native_functions_have_the_same_results_as_those_of_circom() {
        let original = with_exports(&golden("circuit.wasm"));
        let engine = Engine::new(wasmi::Config::default().consume_fuel(true));
        let [mut native, mut interpreted] = [patch(&original).unwrap(), original].map(|wasm| {
            Run::start(
                &Module::new(&engine, wasm).unwrap(),
                Limits::default(),
                None,
            )
            .unwrap()
        });
        let powers = [0, 1, 64, 128, 253].map(|exponent| Fr::from(2).pow([exponent]));
        let others = [
            Fr::from(0),
            Fr::from(7),
            Fr::from(7).pow([50]),
            Fr::from(7).pow([500]),
        ];
        let numbers: Vec<Fr> = powers
            .into_iter()
            .chain(others)
            .flat_map(|x| [x, -x])
            .collect();
        for function in &NATIVE {
            for pair in numbers
                .iter()
                .flat_map(|a| numbers.iter().map(|b| [*a, *b]))
            {
                let expected = results(&mut interpreted, function, pair);
                assert_eq!(
                    results(&mut native, function, pair),
                    expected,
                    "{} {pair:?}",
                    function.name
                );
            }
        }
    }

    #[test]
    fn damaged_programs_are_patched_without_a_panic() {
        let wasm = golden("circuit.wasm");
        for at in (0..700).chain((700..wasm.len()).step_by(97)) {
            let mut changed = wasm.clone();
            changed[at] ^= 0xff;
            let _ = (patch(&changed), patch(&wasm[..at]));
        }
    }
}
