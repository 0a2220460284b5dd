//! Generates a Solidity library for Poseidon: inserts the constants of the recurrence into
//! templates.

use ark_bn254::Fr;
use ark_ff::{BigInteger, One, PrimeField, Zero};
use gadgets::poseidon;

use super::recurrence::{Matrix, Recurrence};

/// Template of the library. Placeholders such as `<MIX>` stand for code that depends on the number
/// of inputs.
const LIBRARY: &str = include_str!("library.sol.template");
/// Template of the code that only the library for Merkle trees needs.
const EMPTY_SUBTREES: &str = include_str!("empty_subtrees.sol.template");

/// Number of levels in the contracts' Merkle trees.
const DEPTH: usize = 10;

/// Returns the number of partial rounds in one iteration of the contract's loop. The total number
/// of partial rounds must be a multiple of this number.
fn rounds_per_turn(inputs: usize) -> usize {
    if inputs == 2 { 3 } else { 4 }
}

pub(crate) fn source(inputs: usize) -> String {
    let recurrence = Recurrence::of(poseidon::parameters(inputs));
    let state: Vec<String> = (0..=inputs).map(|i| format!("s{i}")).collect();
    let parameters = state[1..].iter().map(|name| format!(", uint256 {name}"));
    let reduced = state[1..]
        .iter()
        .map(|name| format!("{name} := mod({name}, r)"));
    let rounds = recurrence.constants.len();
    let turn = rounds_per_turn(inputs);
    assert_eq!(rounds % turn, 0, "the loop computes all partial rounds");
    let partial_rounds = (0..turn).flat_map(|round| partial_round(inputs, &recurrence, round));
    let leave_first = match recurrence.leave_first {
        factor if factor.is_one() => "s0".to_owned(),
        factor => format!("mulmod({}, s0, r)", hex(factor, 0)),
    };
    let empty_subtrees = match inputs {
        4 => empty_subtrees(),
        _ => String::new(),
    };
    let values = [
        ("<INPUTS>", inputs.to_string()),
        ("<ORDER>", hex(-Fr::one(), 1)),
        ("<CONSTANTS>", digits(&constants(&recurrence))),
        ("<PARAMETERS>", parameters.collect()),
        ("<FIFTH POWERS>", lines(4, fifth_powers(&state))),
        ("<BYTES OF A FULL ROUND>", bytes(state.len())),
        ("<ENTER>", mix(5, &recurrence.enter, &state)),
        ("<REDUCE>", lines(5, reduced)),
        ("<BYTES OF ALL PARTIAL ROUNDS>", bytes(rounds)),
        ("<PARTIAL ROUNDS>", lines(6, partial_rounds)),
        ("<BYTES OF A TURN>", bytes(turn)),
        ("<LEAVE FIRST>", leave_first),
        ("<LEAVE>", mix(6, &recurrence.leave, &state[1..])),
        ("<RESULT>", row(&recurrence.matrix[0], &state)),
        ("<MIX>", mix(4, &recurrence.matrix, &state)),
        ("<EMPTY SUBTREES>", empty_subtrees),
    ];
    let fill = |text: String, (name, value): &(&str, String)| text.replace(name, value);
    values.iter().fold(LIBRARY.to_owned(), fill)
}

/// Returns the numbers that the rounds add to the state, in the order of the rounds.
fn constants(recurrence: &Recurrence) -> Vec<Fr> {
    let (before, after) = recurrence.full.split_at(recurrence.full.len() / 2);
    // The code of each partial round loads the constant of the next partial round. The code of the
    // last partial round loads this zero.
    let next = vec![Fr::zero()];
    [
        before.concat(),
        recurrence.constants.clone(),
        next,
        after.concat(),
    ]
    .concat()
}

/// Joins lines of Solidity code, and indents each line after the first by `depth` levels.
fn lines(depth: usize, lines: impl IntoIterator<Item = String>) -> String {
    let lines: Vec<String> = lines.into_iter().collect();
    lines.join(&format!("\n{}", "    ".repeat(depth)))
}

/// Returns code that adds a full round's constants to the state, and replaces each number by its
/// fifth power.
fn fifth_powers(state: &[String]) -> impl Iterator<Item = String> {
    state.iter().enumerate().map(|(index, name)| {
        let constant = load(index);
        format!("{{ let x := addmod({name}, {constant}, r) let q := mulmod(x, x, r) {name} := mulmod(mulmod(q, q, r), x, r) }}")
    })
}

/// Returns code that multiplies the state by a matrix. The code computes the last number in place,
/// after the other numbers.
fn mix(depth: usize, matrix: &Matrix, state: &[String]) -> String {
    let last = state.len() - 1;
    let computed = (0..last).map(|i| format!("let t{depth}{i} := {}", row(&matrix[i], state)));
    let in_place = format!("{} := {}", state[last], row(&matrix[last], state));
    let stored = (0..last).map(|i| format!("{} := t{depth}{i}", state[i]));
    lines(depth, computed.chain([in_place]).chain(stored))
}

/// Returns the code of a partial round. The variable `s0` is the state's first number plus the
/// round's constant; `s1` and the following variables are the numbers `z_1`, `z_2` and so on of the
/// recurrence.
fn partial_round(inputs: usize, recurrence: &Recurrence, round: usize) -> Vec<String> {
    let scaled = match recurrence.corner {
        factor if factor.is_one() => "x".to_owned(),
        factor => format!("mulmod({}, x, r)", hex(factor, 0)),
    };
    let sum = format!("add({}, {scaled})", load(round + 1));
    let first = match inputs {
        4 => format!("add({sum}, s1)"),
        _ => format!("addmod({sum}, s1, r)"),
    };
    let mut lines = vec![
        "{".to_owned(),
        "    let q := mulmod(s0, s0, r)".to_owned(),
        "    let x := mulmod(mulmod(q, q, r), s0, r)".to_owned(),
        format!("    s0 := {first}"),
        "    let z := s1".to_owned(),
    ];
    for index in 1..=inputs {
        let [old, new] = [&recurrence.old, &recurrence.new].map(|list| hex(list[index - 1], 0));
        let sum = format!("add(mulmod({old}, z, r), mulmod({new}, x, r))");
        let next = match index {
            _ if index == inputs => sum,
            2 => format!("addmod(s3, {sum}, r)"),
            _ => format!("add(s{}, {sum})", index + 1),
        };
        lines.push(format!("    s{index} := {next}"));
    }
    lines.push("}".to_owned());
    lines
}

fn empty_subtrees() -> String {
    let mut roots = vec![Fr::zero()];
    for level in 0..DEPTH {
        roots.push(poseidon::hash(&[roots[level]; 4]));
    }
    let text = EMPTY_SUBTREES.replace("<ROOT>", &hex(roots[DEPTH], 0));
    text.replace("<ROOTS>", &digits(&roots[..DEPTH]))
}

/// Returns the size in bytes of `words` 32-byte words, as a hexadecimal number.
fn bytes(words: usize) -> String {
    format!("{:#x}", 32 * words)
}

fn load(index: usize) -> String {
    match index {
        0 => "mload(constant_)".to_owned(),
        index => format!("mload(add(constant_, {}))", bytes(index)),
    }
}

fn row(factors: &[Fr], state: &[String]) -> String {
    let mut terms = factors.iter().zip(state).rev();
    let term = |(factor, name): (&Fr, &String)| format!("mulmod({}, {name}, r)", hex(*factor, 0));
    let last = term(terms.next().expect("the state is not empty"));
    terms.fold(last, |sum, next| format!("add({}, {sum})", term(next)))
}

/// Returns `number + plus` in hexadecimal digits, without reduction modulo r.
fn hex(number: Fr, plus: u64) -> String {
    let mut number = number.into_bigint();
    number.add_with_carry(&ark_ff::BigInt::from(plus));
    alloy_primitives::hex::encode_prefixed(number.to_bytes_be())
}

fn digits(numbers: &[Fr]) -> String {
    let words = numbers.iter().map(|number| hex(*number, 0));
    words.map(|word| word[2..].to_owned()).collect()
}
