//! The template of the contract: Solidity text around a key's words.

use std::fmt::Write as _;

use ark_bn254::{Fq, Fr};
use ark_ff::{BigInteger, Field, PrimeField};

use super::{Abi, ExportError, FIXED_WORDS, MAX_NAMED, Word};

/// Names of the contract's constants for alpha, beta, gamma and delta.
const FIXED: [&str; FIXED_WORDS - 2] = [
    "ALPHA_X", "ALPHA_Y", "BETA_X1", "BETA_X0", "BETA_Y1", "BETA_Y0", "GAMMA_X1", "GAMMA_X0",
    "GAMMA_Y1", "GAMMA_Y0", "DELTA_X1", "DELTA_X0", "DELTA_Y1", "DELTA_Y0",
];

/// Names that a public input must not have: keywords of Solidity and Yul, and names in the
/// template.
const RESERVED: &str = "\
abstract add addmod address after alias and anonymous apply as assembly at auto balance basefee blobhash block bool break byte bytes call \
callcode calldata calldatacopy calldataload calldatasize caller callvalue case catch chainid coinbase constant constructor continue \
contract create create2 default define delegatecall delete div do else emit enum eq error event exp external extcodecopy extcodehash \
extcodesize fallback false final fixed for from function gas gaslimit gasprice global gt hex if immutable implements import in \
indexed inline interface internal invalid is iszero keccak256 keyHash layout leave length let library lt macro mapping match mcopy memory mload mod modifier \
msize mstore mstore8 mul mulmod mutable new not null number of ok or origin override partial payable pop pragma prevrandao private \
promise proof public publicInputCount pure receive reference relocatable require return returndatacopy returndatasize returns revert sar sdiv sealed \
selfbalance selfdestruct setup sgt shl shr signextend sizeof sload slt smod sstore static staticcall stop storage string struct sub super \
supports switch this throw timestamp tload transient true try tstore tx type typedef typeof unchecked using var verify verifyAndReturn view virtual while xor \
int uint ether wei gwei seconds minutes hours days weeks years abi msg log0 log1 log2 log3 log4 blobbasefee clz difficulty pc unicode";

/// Returns the Solidity source of a verifier contract. `words` are the constants in the contract:
/// the key, and how the key was created.
pub(super) fn render(
    abi: Abi,
    words: &[Word],
    contract: &str,
    inputs: &[&str],
) -> Result<String, ExportError> {
    let names = inputs
        .iter()
        .map(|name| identifier(name))
        .collect::<Result<Vec<String>, _>>()?;
    if let Some(index) = (1..names.len()).find(|index| names[..*index].contains(&names[*index])) {
        return Err(ExportError::Name(names[index].clone()));
    }
    let (setup, key) = words.split_last().expect("the setup's name is a word");
    let in_array = names.len() > MAX_NAMED || (abi == Abi::Snarkjs && !names.is_empty());
    let named_points = if in_array { 0 } else { names.len() };
    let constants = FIXED.iter().map(|name| (*name).to_owned());
    let points = (0..=named_points).flat_map(|i| [format!("IC{i}_X"), format!("IC{i}_Y")]);
    let constants: Vec<String> = constants.chain(points).collect();
    let declare = |(name, word)| format!("    uint256 private constant {name} = {};\n", hex(word));
    let declared: String = constants.iter().zip(key).map(declare).collect();
    let interface = match abi {
        Abi::Reverting => &REVERTING,
        Abi::Snarkjs => &SNARKJS,
    };
    let inputs = match in_array {
        true => Inputs::in_array(&names, &key[constants.len()..], &constants, interface),
        false => Inputs::named(&names, &constants),
    };
    Ok(TEMPLATE
        .replace("{notice}", interface.notice)
        .replace("{errors}", interface.errors)
        .replace("{selectors}", interface.selectors)
        .replace("{function}", interface.function)
        .replace("{proof}", interface.proof)
        .replace("{verdict}", interface.verdict)
        .replace("{generic}", interface.generic)
        .replace("{count}", &names.len().to_string())
        .replace("{names}", &inputs.names)
        .replace("{arguments}", &inputs.arguments)
        // Solidity has no arrays of length 0.
        .replace("{length}", &names.len().max(1).to_string())
        .replace("{contract}", &contract_name(contract)?)
        .replace("{last}", &hex(&bytes((-Fr::ONE).into_bigint())))
        .replace("{q}", &hex(&bytes(Fq::MODULUS)))
        .replace("{setup}", &hex(setup))
        .replace("{constants}", &(declared + &inputs.table))
        .replace("{documented}", &inputs.documented)
        .replace("{parameters}", &inputs.parameters)
        .replace("{load}", inputs.load)
        .replace("{checks}", &inputs.checks)
        .replace("{sum}", &inputs.sum)
        .replace("{hash}", &inputs.hash))
}

/// The parts of the contract that depend on how the public inputs are passed.
#[derive(Default)]
struct Inputs {
    /// Declaration of the table with the inputs' points.
    table: String,
    /// Statements that copy the table to memory.
    load: &'static str,
    documented: String,
    parameters: String,
    /// The names of these parameters, each after a comma.
    names: String,
    /// The arguments for these parameters, from the array `inputs`.
    arguments: String,
    /// Code that checks that each input is below r.
    checks: String,
    /// Code that adds each input times its point to the sum.
    sum: String,
    /// Code that writes the hash of the key to address 0.
    hash: String,
}

impl Inputs {
    /// Returns code for a few inputs: each has its own argument and constants, and there are no
    /// loops.
    fn named(names: &[String], constants: &[String]) -> Self {
        let parameter = |name| format!(", uint256 {name}");
        let add = |(point, name)| {
            format!(
                "            mstore(0x1c0, IC{point}_X)
            mstore(0x1e0, IC{point}_Y)
            mstore(0x200, {name})
            ok := and(ok, staticcall(gas(), 7, 0x1c0, 0x60, 0x1c0, 0x40))
            ok := and(ok, staticcall(gas(), 6, 0x180, 0x80, 0x180, 0x40))
"
            )
        };
        let store = |(index, name)| format!("            mstore({:#x}, {name})\n", 32 * index);
        let stored: String = (0_usize..).zip(constants).map(store).collect();
        let length = 32 * constants.len();
        let arguments: String = (0..names.len())
            .map(|index| format!(", inputs[{index}]"))
            .collect();
        Self {
            names: names.iter().map(|name| format!(", {name}")).collect(),
            arguments,
            parameters: names.iter().map(parameter).collect(),
            checks: checks(names),
            sum: (1_usize..).zip(names).map(add).collect(),
            hash: format!("{stored}            mstore(0, keccak256(0, {length:#x}))\n"),
            ..Self::default()
        }
    }

    /// Returns code for any number of inputs: they are one array, their `points` are one table, and
    /// the code has loops.
    fn in_array(
        names: &[String],
        points: &[Word],
        constants: &[String],
        interface: &Interface,
    ) -> Self {
        let count = names.len();
        let row = |word| format!("\n        hex\"{}\"", &hex(word)[2..]);
        let rows: String = points.iter().map(row).collect();
        let each =
            format!("            for {{ let i := 0 }} lt(i, {count}) {{ i := add(i, 1) }} {{");
        let store =
            |(index, name)| format!("            mstore(add(key, {:#x}), {name})\n", 32 * index);
        let stored: String = (0_usize..).zip(constants).map(store).collect();
        let (before, length) = (32 * constants.len(), 32 * (constants.len() + points.len()));
        Self {
            table: format!(
                "    // IC1 to IC{count}: x, then y.\n    bytes private constant IC ={rows};\n"
            ),
            load: "        // Copy the table to memory, after the first 0x300 bytes.
        assembly { mstore(0x40, 0x300) }
        bytes memory ic = IC;
",
            documented: format!("    /// @param inputs {}.\n", names.join(", ")),
            parameters: format!(", uint256[{count}] calldata inputs"),
            names: ", inputs".to_owned(),
            arguments: ", inputs".to_owned(),
            checks: format!(
                "{each}
                if gt(calldataload(add(inputs, shl(5, i))), LAST) {{ {} }}
            }}
",
                interface.not_in_field
            ),
            sum: format!(
                "{each}
                let point := add(ic, shl(6, i))
                mstore(0x1c0, mload(add(point, 0x20)))
                mstore(0x1e0, mload(add(point, 0x40)))
                mstore(0x200, calldataload(add(inputs, shl(5, i))))
                ok := and(ok, staticcall(gas(), 7, 0x1c0, 0x60, 0x1c0, 0x40))
                ok := and(ok, staticcall(gas(), 6, 0x180, 0x80, 0x180, 0x40))
            }}
"
            ),
            hash: format!(
                "            let key := sub(add(ic, 0x20), {before:#x})\n{stored}            mstore(0, keccak256(key, {length:#x}))\n"
            ),
        }
    }
}

/// Returns the code that checks that each input is below r. A single condition finds out whether
/// any input is too large. The code searches for the index of this input only if the condition is
/// true.
fn checks(values: &[String]) -> String {
    let mut all = values.iter().map(|value| format!("gt({value}, LAST)"));
    let Some(first) = all.next() else {
        return String::new();
    };
    let any = all.fold(first, |any, next| format!("or({any}, {next})"));
    let mut text = format!("            if {any} {{\n                mstore(0, NOT_IN_FIELD)\n");
    for (index, value) in values.iter().enumerate().rev() {
        writeln!(
            text,
            "                if gt({value}, LAST) {{ mstore(4, {index}) }}"
        )
        .expect("a string takes text");
    }
    text.push_str("                revert(0, 0x24)\n            }\n");
    text
}

fn hex(word: &Word) -> String {
    word.iter().fold("0x".to_owned(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string takes text");
        text
    })
}

fn bytes(number: ark_ff::BigInt<4>) -> Word {
    number.to_bytes_be().try_into().expect("four limbs")
}

/// Converts a name to camel case. Fails if the result is not a valid name in Solidity.
fn identifier(name: &str) -> Result<String, ExportError> {
    let mut camel = String::new();
    let mut upper = false;
    for letter in name.chars() {
        match letter {
            '_' => upper = !camel.is_empty(),
            letter if upper => {
                camel.push(letter.to_ascii_uppercase());
                upper = false;
            }
            letter => camel.push(letter),
        }
    }
    let begins = camel.starts_with(|letter: char| letter.is_ascii_alphabetic());
    let typed = ["uint", "int", "bytes", "ufixed", "fixed"]
        .iter()
        .any(|prefix| {
            camel
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.chars().all(|c| c.is_ascii_digit() || c == 'x'))
        });
    let taken = typed || RESERVED.split(' ').any(|word| word == camel);
    if !begins
        || taken
        || !camel.chars().all(|letter| letter.is_ascii_alphanumeric())
        || is_constant(&camel)
    {
        return Err(ExportError::Name(name.to_owned()));
    }
    Ok(camel)
}

/// Returns whether a name has no lower-case letter, like the constants in the template.
fn is_constant(name: &str) -> bool {
    !name.chars().any(|letter| letter.is_ascii_lowercase())
}

fn contract_name(name: &str) -> Result<String, ExportError> {
    let begins = name.starts_with(|letter: char| letter.is_ascii_uppercase());
    if !begins || !name.chars().all(|letter| letter.is_ascii_alphanumeric()) {
        return Err(ExportError::Name(name.to_owned()));
    }
    Ok(name.to_owned())
}

/// The parts of the contract that depend on its [`Abi`].
struct Interface {
    notice: &'static str,
    errors: &'static str,
    selectors: &'static str,
    /// The head of the function that verifies.
    function: &'static str,
    /// Code that defines `proof`, the position of the proof in the calldata, unless it is an
    /// argument.
    proof: &'static str,
    /// Code that ends the call if the input with the index `i` is not below r.
    not_in_field: &'static str,
    /// Code that ends the call after the pairing.
    verdict: &'static str,
    /// The functions of `IVerifier`, whose signatures do not depend on the key.
    generic: &'static str,
}

const REVERTING: Interface = Interface {
    notice: "/// @notice `verify` returns if the proof is valid for the public inputs and reverts otherwise. `setup` returns how the key was
///         created: a person who created the key alone can forge proofs.
",
    errors: "    /// A public input is not below the order r of the group.
    error InputNotInField(uint256 index);
    /// A precompile failed: a point of the proof is invalid, or gas ran out.
    error PrecompileFailed();
    /// The points of the proof are valid, but the proof is not valid for the public inputs.
    error ProofRejected();
    /// The proof does not have 256 bytes, or the number of public inputs is wrong.
    error WrongLength();

",
    selectors: "    /// Selectors of the errors, padded to 32 bytes.
    uint256 private constant NOT_IN_FIELD = 0x98664c3700000000000000000000000000000000000000000000000000000000;
    uint256 private constant FAILED = 0x84e8169200000000000000000000000000000000000000000000000000000000;
    uint256 private constant REJECTED = 0xc3b0d8cd00000000000000000000000000000000000000000000000000000000;
",
    function: "    /// @param proof A (x, y), B (x imaginary, x real, y imaginary, y real), C (x, y).
{documented}    function verify(uint256[8] calldata proof{parameters}) external view {
        verifyAndReturn(proof{names});
    }

    /// Ends the whole call, and not only this function. It is private so that a derived contract cannot call it.
    function verifyAndReturn(uint256[8] calldata proof{parameters}) private view {
",
    proof: "",
    not_in_field: "mstore(0, NOT_IN_FIELD) mstore(4, i) revert(0, 0x24)",
    verdict: "            // On a chain without the precompile, the call succeeds but returns no data.
            if iszero(and(ok, eq(returndatasize(), 0x20))) {
                mstore(0, FAILED)
                revert(0, 4)
            }
            if iszero(eq(mload(0), 1)) {
                mstore(0, REJECTED)
                revert(0, 4)
            }
            return(0, 0)
",
    generic: "
    /// Verifies like the function above, with the signature of `IVerifier`, which is the same for all keys and proof systems.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) external view {
        if (proof.length != 0x100 || publicInputs.length != {count}) revert WrongLength();
        uint256[8] calldata points;
        uint256[{length}] calldata inputs;
        assembly {
            points := proof.offset
            inputs := publicInputs.offset
        }
        verifyAndReturn(points{arguments});
    }

    /// Returns the number of public inputs.
    function publicInputCount() external pure returns (uint256) {
        return {count};
    }
",
};

const SNARKJS: Interface = Interface {
    notice: "/// @notice `verifyProof` has the interface of snarkjs' verifiers. The caller must check its result. `setup` returns how the key was
///         created: a person who created the key alone can forge proofs.
",
    errors: "",
    selectors: "",
    function: "    /// Returns true if the proof is valid for the public inputs.
    /// @param b The imaginary part of each coordinate comes first.
{documented}    function verifyProof(uint256[2] calldata a, uint256[2][2] calldata b, uint256[2] calldata c{parameters})
        external view returns (bool)
    {
        b; c; // The code reads them through `proof`.
",
    proof: "            // The function is external, so b and c follow a in the calldata.
            let proof := a
",
    not_in_field: "mstore(0, 0) return(0, 0x20)",
    verdict: "            // On a chain without the precompile, the call succeeds but returns no data.
            mstore(0, and(and(ok, eq(returndatasize(), 0x20)), eq(mload(0), 1)))
            return(0, 0x20)
",
    generic: "",
};

const TEMPLATE: &str = "\
// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.20;

/// @title Verifier of Groth16 proofs over BN254 for one key
{notice}/// @dev Checks e(-A, B) e(alpha, beta) e(IC0 + sum of input_i IC_i, gamma) e(C, delta) = 1. The precompiles of EIP-196 and EIP-197
///      refuse coordinates that are not below q and points that are not on the curve or, in G2, not in the subgroup.
///      Do not use a proof as an identifier: anyone can turn a valid proof into other valid proofs of the same inputs.
contract {contract} {
{errors}    /// The largest valid public input: r - 1.
    uint256 private constant LAST = {last};
    /// The modulus of the coordinates.
    uint256 private constant Q = {q};
{selectors}    bytes32 private constant SETUP = {setup};

    // The verification key. X1 and Y1 are imaginary parts, which EIP-197 expects first.
{constants}
{function}{load}        // This block never returns to Solidity code, so it can overwrite memory from address 0 on:
        // 0x000 -A, 0x040 B; 0x0c0 alpha, 0x100 beta; 0x180 sum, 0x1c0 gamma; 0x240 C, 0x280 delta.
        assembly {
{proof}{checks}            let ok := 1
            mstore(0x180, IC0_X)
            mstore(0x1a0, IC0_Y)
{sum}            calldatacopy(0, proof, 0xc0)
            // Negate A. If y is larger than q, the result is not below q (modulo 2^256), and the precompile fails.
            mstore(0x20, sub(Q, mload(0x20)))
            mstore(0x0c0, ALPHA_X)
            mstore(0x0e0, ALPHA_Y)
            mstore(0x100, BETA_X1)
            mstore(0x120, BETA_X0)
            mstore(0x140, BETA_Y1)
            mstore(0x160, BETA_Y0)
            mstore(0x1c0, GAMMA_X1)
            mstore(0x1e0, GAMMA_X0)
            mstore(0x200, GAMMA_Y1)
            mstore(0x220, GAMMA_Y0)
            calldatacopy(0x240, add(proof, 0xc0), 0x40)
            mstore(0x280, DELTA_X1)
            mstore(0x2a0, DELTA_X0)
            mstore(0x2c0, DELTA_Y1)
            mstore(0x2e0, DELTA_Y0)
            ok := and(ok, staticcall(gas(), 8, 0, 0x300, 0, 0x20))
{verdict}        }
    }
{generic}
    /// Returns the Keccak-256 hash of the key: of alpha, beta, gamma, delta and all IC points.
    function keyHash() external pure returns (bytes32) {
{load}        assembly {
{hash}            return(0, 0x20)
        }
    }

    /// Returns how the key was created, as ASCII text.
    function setup() external pure returns (bytes32) {
        return SETUP;
    }
}
";
