//! Replaces the field arithmetic of a witness program with native code.
//!
//! Every program of circom 2 contains the same library for numbers of 256 bits. Interpreting it
//! takes most of the time, mainly for inversions and products. [`patch`] finds these functions by
//! their names, and replaces their bodies with calls through a new table, which [`install`] fills
//! with native functions. A new import would be simpler to call, but would change the index of
//! every function.
//!
//! The format of modules is that of the [WebAssembly specification], section 5.5. A program without
//! names runs unchanged.
//!
//! [WebAssembly specification]: https://webassembly.github.io/spec/core/binary/modules.html

use std::collections::BTreeMap;

use ark_bn254::Fr;
use ark_ff::{BigInt, BigInteger, Field, PrimeField};
use wasmi::{Caller, Func, Instance, Ref, Store, TrapCode};

/// The name under which a patched program exports the new table.
const TABLE: &str = "native functions";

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
            write(memory, sum, (element(memory, a)? + element(memory, b)?).0)
        },
    },
    Native {
        name: "Fr_F1m_sub",
        parameters: 3,
        steps: 20,
        run: |memory, [a, b, difference, _]| {
            write(
                memory,
                difference,
                (element(memory, a)? - element(memory, b)?).0,
            )
        },
    },
    Native {
        name: "Fr_F1m_mul",
        parameters: 3,
        steps: 30,
        run: |memory, [a, b, product, _]| {
            write(
                memory,
                product,
                (element(memory, a)? * element(memory, b)?).0,
            )
        },
    },
    Native {
        name: "Fr_F1m_square",
        parameters: 2,
        steps: 30,
        run: |memory, [a, square, ..]| write(memory, square, element(memory, a)?.square().0),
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
    let number = Fr::from_bigint(element(memory, number)?.0)?;
    write(
        memory,
        inverse,
        number.inverse().unwrap_or_default().into_bigint(),
    )
}

/// Divides two integers, bit by bit. The address 0 means that the caller does not need that result.
fn divide(memory: &mut [u8], [dividend, divisor, quotient_at, rest_at]: [u32; 4]) -> Option<()> {
    let (mut rest, divisor) = (read(memory, dividend)?, read(memory, divisor)?);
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
    let mut results = [(quotient_at, quotient), (rest_at, rest)].into_iter();
    results.try_for_each(|(at, number)| {
        if at == 0 {
            Some(())
        } else {
            write(memory, at, number)
        }
    })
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
    let (Some(table), Some(memory)) = (
        instance.get_table(&*store, TABLE),
        instance.get_memory(&*store, "memory"),
    ) else {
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

/// The numbers of a module's sections.
mod section {
    pub(super) const CUSTOM: u8 = 0;
    pub(super) const TYPES: u8 = 1;
    pub(super) const IMPORTS: u8 = 2;
    pub(super) const TABLES: u8 = 4;
    pub(super) const EXPORTS: u8 = 7;
    pub(super) const CODE: u8 = 10;
}

/// The new type: a function with four parameters of type `i32`, and no result.
const NEW_TYPE: [u8; 7] = [0x60, 4, 0x7f, 0x7f, 0x7f, 0x7f, 0];
/// The new table: references to functions, with a minimum length and no maximum.
const NEW_TABLE: [u8; 3] = [0x70, 0, NATIVE.len() as u8];

/// Returns a program that calls the native functions, or `None` if `wasm` is malformed or has no
/// names. The result is not validated.
pub(super) fn patch(wasm: &[u8]) -> Option<Vec<u8>> {
    let (header, rest) = wasm.split_at_checked(8)?;
    let sections = Reader(rest).sections()?;
    let count = |id| Reader(sections.iter().find(|(found, _)| *found == id)?.1).number();
    let (new_type, new_table) = (count(section::TYPES)?, count(section::TABLES)?);
    // A program that imports anything but functions is refused when it starts.
    let imported = count(section::IMPORTS)?;
    let slots = slots(wasm)?;

    let mut out = header.to_vec();
    for (id, content) in &sections {
        let mut reader = Reader(content);
        let content = match *id {
            section::CUSTOM => continue,
            section::TYPES => reader.with_entry(&NEW_TYPE)?,
            section::TABLES => reader.with_entry(&NEW_TABLE)?,
            section::EXPORTS => reader
                .with_entry(&[sized(TABLE.as_bytes()), vec![1], number(new_table)].concat())?,
            section::CODE => {
                let bodies = reader.number()?;
                let mut code = number(bodies);
                for index in 0..bodies {
                    let body = reader.sized()?;
                    code.extend(match slots.get(&index.checked_add(imported)?) {
                        Some(slot) => sized(&native_call(*slot, new_type, new_table)),
                        None => sized(body),
                    });
                }
                code
            }
            _ => content.to_vec(),
        };
        out.push(*id);
        out.extend(sized(&content));
    }
    Some(out)
}

/// Returns a map from the index of each replaced function to its position in [`NATIVE`].
fn slots(wasm: &[u8]) -> Option<BTreeMap<u32, u8>> {
    let names = function_names(wasm)?;
    let slots = names.into_iter().filter_map(|(index, name)| {
        let mut natives = (0..).zip(&NATIVE);
        let (slot, _) = natives.find(|(_, native)| native.name.as_bytes() == name)?;
        Some((index, slot))
    });
    Some(slots.collect())
}

/// Returns the index and the name of each function, from the custom section `name`. Returns `None`
/// if `wasm` is malformed or has no names.
pub(super) fn function_names(wasm: &[u8]) -> Option<Vec<(u32, &[u8])>> {
    const FUNCTION_NAMES: u8 = 1;
    let mut sections = Reader(wasm.get(8..)?).sections()?.into_iter();
    let parts = sections.find_map(|(id, content)| {
        let mut reader = Reader(content);
        (id == section::CUSTOM && reader.sized()? == b"name").then(|| reader.sections())?
    })?;
    let (_, names) = parts.into_iter().find(|(id, _)| *id == FUNCTION_NAMES)?;
    let mut names = Reader(names);
    (0..names.number()?)
        .map(|_| Some((names.number()?, names.sized()?)))
        .collect()
}

/// Returns the body of a function that passes its parameters to the native function in `slot` of
/// the table.
fn native_call(slot: u8, new_type: u32, new_table: u32) -> Vec<u8> {
    const NO_LOCALS: u8 = 0;
    const END: u8 = 0x0b;
    const CALL_INDIRECT: u8 = 0x11;
    const LOCAL_GET: u8 = 0x20;
    const I32_CONST: u8 = 0x41;
    let mut body = vec![NO_LOCALS];
    for index in 0..4 {
        let is_parameter = index < NATIVE[usize::from(slot)].parameters;
        body.extend(if is_parameter {
            [LOCAL_GET, index]
        } else {
            [I32_CONST, 0]
        });
    }
    body.extend([I32_CONST, slot, CALL_INDIRECT]);
    [body, number(new_type), number(new_table), vec![END]].concat()
}

/// Encodes a number in LEB128.
fn number(mut value: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

/// Returns the length of `bytes` in LEB128, followed by `bytes`.
fn sized(bytes: &[u8]) -> Vec<u8> {
    [&number(bytes.len() as u32), bytes].concat()
}

/// The unread bytes of a part of a module.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Reads a number in LEB128.
    fn number(&mut self) -> Option<u32> {
        let mut value = 0;
        for shift in (0..32).step_by(7) {
            let byte = self.0.split_off_first()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    /// Reads a length, and that many bytes.
    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.number()? as usize;
        self.0.split_off(..length)
    }

    /// Reads all remaining sections: the number and the content of each.
    fn sections(mut self) -> Option<Vec<(u8, &'a [u8])>> {
        let mut sections = Vec::new();
        while let Some(id) = self.0.split_off_first() {
            sections.push((*id, self.sized()?));
        }
        Some(sections)
    }

    /// Reads a list, and returns it with one more entry.
    fn with_entry(mut self, entry: &[u8]) -> Option<Vec<u8>> {
        let count = self.number()?.checked_add(1)?;
        Some([&number(count), self.0, entry].concat())
    }
}

#[cfg(test)]
mod tests {
    use wasmi::{Engine, Module};

    use super::*;
    use crate::Limits;
    use crate::instance::Run;
    use crate::tests::golden;

    /// Returns a program that exports each function of [`NATIVE`] under its name.
    fn with_exports(wasm: &[u8]) -> Vec<u8> {
        let sections = Reader(&wasm[8..]).sections().unwrap();
        let slots = slots(wasm).unwrap();
        assert_eq!(slots.len(), NATIVE.len());
        let mut out = wasm[..8].to_vec();
        for (id, content) in sections {
            let mut content = content.to_vec();
            for (index, slot) in slots.iter().filter(|_| id == section::EXPORTS) {
                let name = sized(NATIVE[usize::from(*slot)].name.as_bytes());
                content = Reader(&content)
                    .with_entry(&[name, vec![0], number(*index)].concat())
                    .unwrap();
            }
            out.push(id);
            out.extend(sized(&content));
        }
        out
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
            Run::start(&Module::new(&engine, wasm).unwrap(), Limits::default()).unwrap()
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
