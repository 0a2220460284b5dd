//! Finds the variables in which a library counts across calls.
//!
//! Each call starts with fresh library variables, so such a *counter* would give other results than
//! in Redis. Most assignments are harmless: a library may cache a value, or set a variable at the
//! start of each call. So a counter is a top-level variable that the library's functions assign
//! only its own value, always changed by the same operator, as in `n = n + 1`.

use std::collections::{BTreeMap, BTreeSet};

use super::bytecode::{Instruction, Prototype};

const MOVE: u32 = 0;
const GET_UPVALUE: u32 = 4;
const SET_UPVALUE: u32 = 8;
const ADD: u32 = 12;
const POWER: u32 = 17;
const CONCATENATE: u32 = 21;
const CALL: u32 = 28;
const SET_LIST: u32 = 34;
const CLOSURE: u32 = 36;

/// A top-level variable, identified by its register in the library's main function.
type Variable = usize;

/// The abstract value of a register.
#[derive(Clone, Copy)]
enum Value {
    /// The value of a variable, and the first operator that was applied to it.
    Of(Variable, Option<u32>),
    /// The child function with this index.
    Function(usize),
}

/// An assignment to a top-level variable.
struct Assignment<'a> {
    variable: Variable,
    name: &'a str,
    line: u32,
    /// `None` unless the new value is computed from the old one.
    operator: Option<u32>,
}

/// Returns the name of a counter in `library`, and a line that changes it.
pub(super) fn find(library: &Prototype) -> Option<(&str, u32)> {
    let mut by_variable = BTreeMap::<_, Vec<_>>::new();
    for assignment in assignments(library, None) {
        let all = by_variable.entry(assignment.variable).or_default();
        all.push(assignment);
    }

    by_variable.into_values().find_map(|all| {
        let first = all.first().filter(|first| first.operator.is_some())?;
        let is_counter = all.iter().all(|other| other.operator == first.operator);
        is_counter.then_some((first.name, first.line))
    })
}

/// Returns the assignments in `function` and in its children. `upvalues` has the variable that each
/// upvalue stands for, and is `None` for the main function. Jumps are ignored.
fn assignments<'a>(
    function: &'a Prototype,
    upvalues: Option<&[Option<Variable>]>,
) -> Vec<Assignment<'a>> {
    let variable_of = |upvalue: usize| upvalues?[upvalue];
    let mut registers = BTreeMap::new();
    let mut found = Vec::new();
    let mut children = Vec::new();
    let mut run_at_load = BTreeSet::new();

    let mut code = function.code.iter().zip(&function.lines);
    while let Some((
        &Instruction {
            opcode,
            a,
            b,
            c,
            bx,
        },
        &line,
    )) = code.next()
    {
        let value_in = |register| registers.get(&register).copied();
        let result = match (opcode, value_in(a)) {
            (MOVE, _) => value_in(b),
            (GET_UPVALUE, _) => variable_of(b).map(|variable| Value::Of(variable, None)),
            (ADD..=POWER | CONCATENATE, _) => match value_in(b).or(value_in(c)) {
                Some(Value::Of(variable, first)) => {
                    Some(Value::Of(variable, first.or(Some(opcode))))
                }
                _ => None,
            },
            (SET_UPVALUE, value) => {
                found.extend(variable_of(b).map(|variable| Assignment {
                    variable,
                    name: &function.upvalues[b],
                    line,
                    operator: match value {
                        Some(Value::Of(source, operator)) if source == variable => operator,
                        _ => None,
                    },
                }));
                None
            }
            (CLOSURE, _) => {
                // One pseudo-instruction follows for each upvalue of the child.
                let captures = code.by_ref().take(function.children[bx].upvalues.len());
                let captured = captures.map(|(capture, _)| match capture.opcode {
                    MOVE => upvalues.is_none().then_some(capture.b),
                    _ => variable_of(capture.b),
                });
                children.push((bx, Vec::from_iter(captured)));
                Some(Value::Function(bx))
            }
            // A helper that the main function calls may count only while the library is loaded.
            (CALL, Some(Value::Function(child))) if upvalues.is_none() => {
                run_at_load.insert(child);
                None
            }
            // The next word is an operand.
            (SET_LIST, _) if c == 0 => code.next().and(None),
            _ => None,
        };
        match result {
            Some(value) => registers.insert(a, value),
            None => registers.remove(&a),
        };
    }

    children.retain(|(child, _)| !run_at_load.contains(child));
    for (child, captured) in children {
        found.extend(assignments(&function.children[child], Some(&captured)));
    }
    found
}
