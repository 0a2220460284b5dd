//! Rewrites the calls of the field library in one function.
//!
//! circom keeps even loop counters and indexes in field elements, and a call of a native function
//! costs as much as 40 instructions. So three kinds of code avoid such calls:
//!
//! - Copies, comparisons, sums, products and bitwise operators get an inline fast path for short
//!   operands. Short constants become immediates.
//! - A sequence of constants that initialises variables becomes one [`Initializer`].
//! - A loop that copies an array becomes one `memory.copy`.
//!
//! Nearly every operand is a local plus a constant. The rewriter keeps such values on a symbolic
//! stack instead of emitting them, so that the fast paths can use the constant as a load's offset.

use std::mem;

use wasm_encoder::{BlockType, Encode, InstructionSink, MemArg, ValType};
use wasmparser::{FunctionBody, Operator};

use super::{Constants, Functions, Reader, append};
use crate::element::{ELEMENT_BYTES, FLAGS_OFFSET};
use crate::native::{Assignment, Initializer, NATIVE, Native};

/// Number of assignments from which one native call is faster than inline copies.
const MIN_INITIALIZER: usize = 6;
/// Factor by which a function may grow. Valid code stays below it, because it must push each
/// operand.
const MAX_GROWTH: usize = 16;
/// The largest short value.
const MAX_SHORT: i64 = i32::MAX as i64;
/// Number of added locals of type `i64`: for a result and two operands.
const WIDE_LOCALS: u32 = 3;
/// The size of an element, as an operand.
const ELEMENT: i32 = ELEMENT_BYTES as i32;

// Opcodes.
const CALL: u8 = 0x10;
const LOCAL_GET: u8 = 0x20;
const I32_CONST: u8 = 0x41;
const I32_ADD: u8 = 0x6a;
const I32_MUL: u8 = 0x6c;

/// Returns the encoding of the rewritten `body`, or `None` if it is malformed. Adds the function's
/// initializers to `initializers`.
pub(super) fn rewrite(
    body: &FunctionBody<'_>,
    parameters: u32,
    functions: &Functions,
    constants: &Constants,
    initializers: &mut Vec<Initializer>,
) -> Option<Vec<u8>> {
    let mut locals = parameters;
    for declaration in body.get_locals_reader().ok()? {
        let (count, _) = declaration.ok()?;
        locals = locals
            .checked_add(count)
            .filter(|sum| *sum <= u16::MAX.into())?;
    }

    let mut reader = Reader::new(body)?;
    let original = body.as_bytes();
    let declarations = &original[..original.len() - reader.rest.len()];

    let mut rewriter = Rewriter {
        functions,
        constants,
        initializers,
        code: Vec::with_capacity(original.len().min(1 << 14)),
        stack: Vec::new(),
        frame: 0,
        assignments: Vec::new(),
        wide_local: locals,
        live_temporaries: 0,
        temporaries: 0,
    };
    while !reader.rest.is_empty() {
        rewriter.step(&mut reader)?;
        if rewriter.code.len() > MAX_GROWTH * (original.len() - reader.rest.len()) {
            return None;
        }
    }

    let added = [
        (WIDE_LOCALS, ValType::I64),
        (rewriter.temporaries, ValType::I32),
    ]
    .map(|(count, kind)| {
        let mut declaration = Vec::new();
        count.encode(&mut declaration);
        kind.encode(&mut declaration);
        declaration
    });
    Some([append(declarations, &added)?, rewriter.code].concat())
}

/// A value whose instructions are not emitted yet: a constant, plus the value of a local if any.
#[derive(Clone, Copy)]
struct Value {
    local: Option<u32>,
    offset: i32,
}

impl Value {
    fn constant(offset: i32) -> Self {
        Self {
            local: None,
            offset,
        }
    }

    fn local(index: u32) -> Self {
        Self {
            local: Some(index),
            offset: 0,
        }
    }

    /// Pushes the value.
    fn push(self, code: &mut InstructionSink<'_>) {
        match (self.local, self.offset) {
            (None, offset) => code.i32_const(offset),
            (Some(local), 0) => code.local_get(local),
            (Some(local), offset) => code.local_get(local).i32_const(offset).i32_add(),
        };
    }

    /// Pushes a base address, and returns the argument with which a load or a store then reaches
    /// the byte `field` of the element at this address.
    fn address(self, field: usize, code: &mut InstructionSink<'_>) -> MemArg {
        let mut offset = field as u64;
        match (self.local, u32::try_from(self.offset)) {
            (Some(local), Ok(distance)) => {
                code.local_get(local);
                offset += u64::from(distance);
            }
            _ => self.push(code),
        }
        MemArg {
            offset,
            align: 0,
            memory_index: 0,
        }
    }

    /// Pushes the flags of the element at this address. They are negative if it is long.
    fn load_flags(self, code: &mut InstructionSink<'_>) {
        let flags = self.address(FLAGS_OFFSET, code);
        code.i32_load(flags);
    }
}

struct Rewriter<'a> {
    functions: &'a Functions,
    constants: &'a Constants,
    initializers: &'a mut Vec<Initializer>,
    code: Vec<u8>,
    /// The top of the operand stack. The values below it are on WebAssembly's own stack.
    stack: Vec<Value>,
    /// Assignments that are not emitted yet, and the local with the address of their stack frame.
    assignments: Initializer,
    frame: u32,
    /// The first added local of type `i64`. The temporaries, of type `i32`, follow the last.
    wide_local: u32,
    /// Number of the temporaries to which `stack` may refer.
    live_temporaries: u32,
    /// Number of the temporaries that the function needs.
    temporaries: u32,
}

impl Rewriter<'_> {
    /// Rewrites the next operator.
    fn step(&mut self, reader: &mut Reader<'_>) -> Option<()> {
        if self.stack.is_empty() && self.assignments.is_empty() {
            self.live_temporaries = 0;
        }

        if let Some([target, source]) = constant_assignment(reader, self.functions.copy) {
            self.copy(target, source);
            return Some(());
        }

        // Most operators are these two, and wasmparser takes several times as long for them.
        if let [opcode @ (I32_CONST | LOCAL_GET), rest @ ..] = reader.rest
            && let Some((number, rest)) = positive(rest)
        {
            reader.rest = rest;
            self.stack.push(match *opcode {
                I32_CONST => Value::constant(number),
                _ => Value::local(number.cast_unsigned()),
            });
            return Some(());
        }

        let (operator, bytes) = reader.next_operator()?;
        match operator {
            Operator::I32Const { value } => self.stack.push(Value::constant(value)),
            Operator::LocalGet { local_index } => self.stack.push(Value::local(local_index)),
            Operator::I32Add if self.stack.len() >= 2 => self.add(),
            Operator::I32Mul if self.stack.len() >= 2 => self.multiply(),
            Operator::Call { function_index } => self.call(function_index),
            _ => {
                self.flush();
                if let Operator::Block { .. } = operator {
                    self.array_copy(reader);
                }
                self.code.extend(bytes);
            }
        }
        Some(())
    }

    /// Emits the pending assignments, and returns a sink for the instructions that follow them.
    fn sink(&mut self) -> InstructionSink<'_> {
        let assignments = mem::take(&mut self.assignments);
        if assignments.len() >= MIN_INITIALIZER {
            InstructionSink::new(&mut self.code)
                .local_get(self.frame)
                .i32_const(self.initializers.len() as i32)
                .call(self.functions.initialize());
            self.initializers.push(assignments);
        } else {
            for Assignment { variable, constant } in assignments {
                let target = Value {
                    local: Some(self.frame),
                    offset: variable.cast_signed(),
                };
                self.inline_copy(target, Value::constant(constant.cast_signed()));
            }
        }
        InstructionSink::new(&mut self.code)
    }

    /// Moves the symbolic stack to WebAssembly's stack. This must precede each operator that the
    /// rewriter does not model, because it could pop a value, change a local or jump.
    fn flush(&mut self) {
        let mut stack = mem::take(&mut self.stack);
        let code = &mut self.sink();
        stack.drain(..).for_each(|value| value.push(code));
        self.stack = stack;
    }

    fn new_temporary(&mut self) -> u32 {
        self.live_temporaries += 1;
        self.temporaries = self.temporaries.max(self.live_temporaries);
        self.wide_local + WIDE_LOCALS - 1 + self.live_temporaries
    }

    /// Moves the top of WebAssembly's stack into a temporary.
    fn spill(&mut self) -> Value {
        let temporary = self.new_temporary();
        self.sink().local_set(temporary);
        Value::local(temporary)
    }

    /// Pops `N` operands of type `i32`, and returns them in the order in which they were pushed.
    fn operands<const N: usize>(&mut self) -> [Value; N] {
        let mut operands = [(); N].map(|()| self.stack.pop().unwrap_or_else(|| self.spill()));
        operands.reverse();
        operands
    }

    /// Emits an instruction with two operands, and returns its result.
    fn compute(&mut self, operands: [Value; 2], instruction: Instruction) -> Value {
        let code = &mut self.sink();
        operands.iter().for_each(|operand| operand.push(code));
        instruction(code);
        self.spill()
    }

    fn add(&mut self) {
        let [a, b] = self.operands();
        let sum = match (a.local, b.local) {
            (Some(_), Some(_)) => self.compute([a, b], |code| code.i32_add()),
            _ => Value {
                local: a.local.or(b.local),
                offset: a.offset.wrapping_add(b.offset),
            },
        };
        self.stack.push(sum);
    }

    fn multiply(&mut self) {
        let [a, b] = self.operands();
        let product = match (a.local, b.local) {
            (None, None) => Value::constant(a.offset.wrapping_mul(b.offset)),
            (None, _) if a.offset == 1 => b,
            _ => self.compute([a, b], |code| code.i32_mul()),
        };
        self.stack.push(product);
    }

    fn call(&mut self, index: u32) {
        if index == self.functions.copy {
            let [target, source] = self.operands();
            return self.copy(target, source);
        }
        let Some(&position) = self.functions.replaced.get(&index) else {
            let index = self.functions.renumbered(index);
            self.flush();
            self.sink().call(index);
            return;
        };

        let function = self.functions.native(position);
        match NATIVE[position] {
            (name, Native::Query(_)) => self.query(name, function),
            (name, Native::Binary(_)) => self.binary(name, function),
            (_, Native::Unary(_)) => {
                let operands = self.operands::<2>();
                call_with(&operands, function, &mut self.sink());
            }
            (_, Native::ToLong(_)) => {
                let operands = self.operands::<1>();
                call_with(&operands, function, &mut self.sink());
            }
        }
    }

    fn copy(&mut self, target: Value, source: Value) {
        let (Some(frame), None) = (target.local, source.local) else {
            self.sink();
            return self.inline_copy(target, source);
        };

        if frame != self.frame {
            self.sink();
            self.frame = frame;
        }
        self.assignments.push(Assignment {
            variable: target.offset.cast_unsigned(),
            constant: source.offset.cast_unsigned(),
        });
    }

    /// Returns the first 8 bytes that the element at this address could have, if it is a short
    /// constant.
    fn immediate(&self, element: Value) -> Option<i64> {
        let address = element.local.is_none().then_some(element.offset)?;
        let short = self.constants.short_at(address.cast_unsigned())?;
        Some(short.into())
    }

    /// Copies only the first 8 bytes of a short element.
    fn inline_copy(&mut self, target: Value, source: Value) {
        let immediate = self.immediate(source);
        let code = &mut InstructionSink::new(&mut self.code);
        if let Some(immediate) = immediate {
            let header = target.address(0, code);
            code.i64_const(immediate).i64_store(header);
            return;
        }

        let header = source.address(0, code);
        code.i64_load(header).local_set(self.wide_local);
        let header = target.address(0, code);
        code.local_get(self.wide_local).i64_store(header);

        code.local_get(self.wide_local).i64_const(0).i64_lt_s();
        code.if_(BlockType::Empty);
        target.push(code);
        source.push(code);
        code.i32_const(ELEMENT).memory_copy(0, 0).end();
    }

    /// Emits `Fr_toInt` or `Fr_isTrue`.
    fn query(&mut self, name: &str, function: u32) {
        let [element] = self.operands();
        let result = self.new_temporary();
        let code = &mut self.sink();

        let short = element.address(0, code);
        code.i32_load(short);
        if name == "Fr_isTrue" {
            code.i32_const(0).i32_ne();
        }
        code.local_set(result);

        element.load_flags(code);
        code.i32_const(0).i32_lt_s().if_(BlockType::Empty);
        call_with(&[element], function, code);
        code.local_set(result).end();

        self.stack.push(Value::local(result));
    }

    fn binary(&mut self, name: &str, function: u32) {
        let [result, a, b] = self.operands();
        let value = self.wide_local;
        let immediates =
            [a, b].map(|operand| self.immediate(operand).filter(|it| *it <= MAX_SHORT));
        let code = &mut self.sink();
        let Some(instruction) = short_operator(name) else {
            return call_with(&[result, a, b], function, code);
        };

        // The first 8 bytes of an element are its value if they are at most `MAX_SHORT`. Otherwise,
        // or for another result, a branch to the inner block takes the slow path.
        code.block(BlockType::Empty).block(BlockType::Empty);
        let operands = [(a, immediates[0], value + 1), (b, immediates[1], value + 2)];
        for (operand, immediate, local) in operands {
            if let Some(immediate) = immediate {
                code.i64_const(immediate);
            } else {
                let header = operand.address(0, code);
                code.i64_load(header).local_tee(local);
            }
        }
        instruction(code).local_tee(value);
        for (_, _, local) in operands
            .iter()
            .filter(|(_, immediate, _)| immediate.is_none())
        {
            code.local_get(*local).i64_or();
        }
        code.i64_const(MAX_SHORT).i64_gt_u().br_if(0);

        // The upper half of the value is 0, and clears the flags.
        let header = result.address(0, code);
        code.local_get(value).i64_store(header).br(1).end();

        call_with(&[result, a, b], function, code);
        code.end();
    }

    /// Emits a fast path if the block that begins at `reader` is circom's loop for copying an
    /// array. The loop then finds nothing left to copy.
    fn array_copy(&mut self, reader: &Reader<'_>) -> Option<()> {
        let mut ahead = reader.clone();
        let mut local_after = |skipped| {
            let mut operators = std::iter::from_fn(|| ahead.next_operator());
            match operators.nth(skipped)? {
                (Operator::LocalGet { local_index }, _) => Some(local_index),
                _ => None,
            }
        };
        let count = local_after(1)?;
        let target = local_after(2)?;
        let source = local_after(0)?;

        let mut expected = Vec::new();
        let code = &mut InstructionSink::new(&mut expected);
        code.loop_(BlockType::Empty);
        code.local_get(count).i32_eqz().br_if(1);
        code.local_get(target)
            .local_get(source)
            .call(self.functions.copy);
        code.local_get(count)
            .i32_const(1)
            .i32_sub()
            .local_set(count);
        for address in [target, source] {
            code.local_get(address)
                .i32_const(ELEMENT)
                .i32_add()
                .local_set(address);
        }
        code.br(0).end().end();
        reader.rest.strip_prefix(&expected[..])?;

        // If the target begins within the source, the loop repeats elements, unlike `memory.copy`.
        // This happens when circom before 2.2 assigns a short array to a longer one.
        let code = &mut self.sink();
        code.local_get(target).local_get(source).i32_sub();
        code.local_get(count).i32_const(ELEMENT).i32_mul();
        code.i32_ge_u().if_(BlockType::Empty);

        code.local_get(count)
            .i32_const(ELEMENT)
            .i32_mul()
            .local_set(count);
        code.local_get(target)
            .local_get(source)
            .local_get(count)
            .memory_copy(0, 0);

        // Leave the locals as the loop would.
        for address in [target, source] {
            code.local_get(address)
                .local_get(count)
                .i32_add()
                .local_set(address);
        }
        code.i32_const(0).local_set(count).end();
        Some(())
    }
}

/// Skips the code of `variable = constant` if it comes next, and returns both addresses. Tables of
/// constants consist of it, and its bytes are read several times as fast as its operators.
#[inline]
fn constant_assignment(reader: &mut Reader<'_>, copy: u32) -> Option<[Value; 2]> {
    const ELEMENT_SIZE: u8 = ELEMENT_BYTES as u8;

    let [I32_CONST, rest @ ..] = reader.rest else {
        return None;
    };
    let (
        variable,
        [
            I32_CONST,
            ELEMENT_SIZE,
            I32_MUL,
            LOCAL_GET,
            frame @ ..0x80,
            I32_ADD,
            I32_CONST,
            rest @ ..,
        ],
    ) = positive(rest)?
    else {
        return None;
    };
    let (constant, [CALL, function @ ..0x80, rest @ ..]) = positive(rest)? else {
        return None;
    };
    if u32::from(*function) != copy {
        return None;
    }

    reader.rest = rest;
    let target = Value {
        local: Some((*frame).into()),
        offset: variable.wrapping_mul(ELEMENT),
    };
    Some([target, Value::constant(constant)])
}

/// Splits off a signed LEB128 number, if it is not negative and has at most four bytes.
#[inline(always)]
fn positive(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let mut number = 0;
    for (at, byte) in bytes.iter().take(4).enumerate() {
        number |= i32::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            return (*byte < 0x40).then(|| (number, &bytes[at + 1..]));
        }
    }
    None
}

/// Emits an instruction that takes two operands.
type Instruction = for<'a, 'b> fn(&'a mut InstructionSink<'b>) -> &'a mut InstructionSink<'b>;

/// Returns the instruction that computes an operator for two non-negative short operands, all as
/// `i64`. Its result is valid if it is a non-negative `i32`.
fn short_operator(name: &str) -> Option<Instruction> {
    Some(match name {
        "Fr_add" => |code| code.i64_add(),
        "Fr_sub" => |code| code.i64_sub(),
        "Fr_mul" => |code| code.i64_mul(),
        "Fr_band" => |code| code.i64_and(),
        "Fr_bor" => |code| code.i64_or(),
        "Fr_bxor" => |code| code.i64_xor(),
        "Fr_eq" => |code| code.i64_eq().i64_extend_i32_u(),
        "Fr_neq" => |code| code.i64_ne().i64_extend_i32_u(),
        "Fr_lt" => |code| code.i64_lt_s().i64_extend_i32_u(),
        "Fr_leq" => |code| code.i64_le_s().i64_extend_i32_u(),
        "Fr_gt" => |code| code.i64_gt_s().i64_extend_i32_u(),
        "Fr_geq" => |code| code.i64_ge_s().i64_extend_i32_u(),
        _ => return None,
    })
}

fn call_with(arguments: &[Value], function: u32, code: &mut InstructionSink<'_>) {
    arguments.iter().for_each(|argument| argument.push(code));
    code.call(function);
}
