//! Reads the bytecode that this process's Lua 5.1 has dumped; see its `ldump.c` and `lopcodes.h`.

use bytes::Buf;

const HEADER_BYTES: usize = 12;

/// A compiled function, without its constants.
pub(super) struct Prototype {
    pub(super) code: Vec<Instruction>,
    /// The source line of each instruction.
    pub(super) lines: Vec<u32>,
    /// The names of the outer variables that the function uses.
    pub(super) upvalues: Vec<String>,
    pub(super) children: Vec<Self>,
}

/// An operation with its operands, which have the names that Lua gives them.
#[derive(Clone, Copy)]
pub(super) struct Instruction {
    pub(super) opcode: u32,
    pub(super) a: usize,
    pub(super) b: usize,
    pub(super) c: usize,
    pub(super) bx: usize,
}

impl Prototype {
    /// Parses the dump of a chunk with its debug information.
    pub(super) fn parse(dump: &[u8]) -> Self {
        Self::read(&mut &dump[HEADER_BYTES..])
    }

    fn read(input: &mut &[u8]) -> Self {
        // Skip the source's name, the first and the last line, and four sizes.
        string(input);
        input.advance(12);

        let code = list(input, instruction);
        list(input, skip_constant);
        let children = list(input, Self::read);
        let lines = list(input, Buf::get_u32_ne);
        let _locals = list(input, |input| (string(input), input.advance(8)));
        let upvalues = list(input, |input| {
            let name = String::from_utf8_lossy(string(input));
            name.trim_end_matches('\0').to_owned()
        });
        Self {
            code,
            lines,
            upvalues,
            children,
        }
    }
}

fn list<'a, T>(input: &mut &'a [u8], read: impl Fn(&mut &'a [u8]) -> T) -> Vec<T> {
    (0..input.get_u32_ne()).map(|_| read(input)).collect()
}

fn string<'a>(input: &mut &'a [u8]) -> &'a [u8] {
    let length = input.get_uint_ne(size_of::<usize>()) as usize;
    input.split_off(..length).unwrap_or_default()
}

fn instruction(input: &mut &[u8]) -> Instruction {
    let word = input.get_u32_ne();
    Instruction {
        opcode: word & 0x3f,
        a: (word >> 6 & 0xff) as usize,
        b: (word >> 23) as usize,
        c: (word >> 14 & 0x1ff) as usize,
        bx: (word >> 14) as usize,
    }
}

fn skip_constant(input: &mut &[u8]) {
    match input.get_u8().into() {
        mlua::ffi::LUA_TBOOLEAN => input.advance(1),
        mlua::ffi::LUA_TNUMBER => input.advance(8),
        mlua::ffi::LUA_TSTRING => _ = string(input),
        _ => {}
    }
}
