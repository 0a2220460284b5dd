//! Fills `templates/verifier.sol` with a key, and checks the names in it.

use askama::Template;
use curves::CurveName;

use super::{Abi, ExportError, Word};

/// Returns the first points of a key with their numbers of words, and that of each further point.
fn point_lengths(curve: CurveName) -> ([(&'static str, usize); 5], usize) {
    match curve {
        CurveName::Bn254 => (
            [
                ("alpha", 2),
                ("beta", 4),
                ("gamma", 4),
                ("delta", 4),
                ("IC0", 2),
            ],
            2,
        ),
        CurveName::Bls12_381 => (
            [
                ("-delta", 8),
                ("IC0", 4),
                ("-gamma", 8),
                ("alpha", 4),
                ("-beta", 8),
            ],
            4,
        ),
    }
}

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
supports switch this throw timestamp tload transient true try tstore tx type typedef typeof unchecked using var verify verifyAndReturn verifyUnpacked view virtual while xor \
int uint ether wei gwei seconds minutes hours days weeks years abi msg log0 log1 log2 log3 log4 blobbasefee clz difficulty pc unicode";

/// Returns the Solidity source of a verifier contract. `words` are the constants in the contract:
/// the key, and how the key was created.
pub(super) fn render(
    curve: CurveName,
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
    let input_words = abi.count_inputs(curve, names.len());

    let (fixed, input_length) = point_lengths(curve);
    let fixed = fixed.map(|(name, length)| (name.to_owned(), length));
    let of_inputs = (1..=names.len()).map(|index| (format!("IC{index}"), input_length));
    let mut key = key.iter().map(hex::encode);
    let points = fixed.into_iter().chain(of_inputs);
    let points = points.map(|(name, length)| (name, key.by_ref().take(length).collect()));

    let source = Source {
        curve,
        contract: contract_name(contract)?,
        reverts: abi == Abi::Reverting,
        points: points.collect(),
        names,
        input_words,
        in_array: abi.has_array(input_words),
        setup: hex::encode(setup),
    };
    Ok(format!("{source}\n"))
}

/// The variables of the template. Words are hexadecimal digits without a prefix.
#[derive(Template)]
#[template(path = "verifier.sol", escape = "none")]
struct Source {
    curve: CurveName,
    contract: String,
    /// Whether the interface is [`Abi::Reverting`].
    reverts: bool,
    /// The names of the public inputs.
    names: Vec<String>,
    /// Number of words with which a call passes the inputs.
    input_words: usize,
    /// Whether the inputs are one array, over which the code loops. Otherwise each input has its
    /// own argument.
    in_array: bool,
    /// The name and the words of each point of the key. They form one string of bytes, because
    /// solc would compile a number that begins with a zero byte to shorter code.
    points: Vec<(String, Vec<String>)>,
    /// The word that says how the key was created.
    setup: String,
}

impl Source {
    fn is_bn254(&self) -> bool {
        self.curve == CurveName::Bn254
    }

    /// Returns the number of words of a proof.
    fn proof_words(&self) -> usize {
        let (_, point_words) = point_lengths(self.curve);
        4 * point_words
    }

    /// Returns one condition for all named inputs, so that a valid call needs only one branch.
    fn any_input_too_large(&self) -> Option<String> {
        let conditions = self.names.iter().map(|name| format!("gt({name}, LAST)"));
        conditions.reduce(|any, next| format!("or({any}, {next})"))
    }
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

    let begins_with_letter = camel.starts_with(|letter: char| letter.is_ascii_alphabetic());
    let is_type = ["uint", "int", "bytes", "ufixed", "fixed"]
        .iter()
        .any(|prefix| {
            camel
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.chars().all(|c| c.is_ascii_digit() || c == 'x'))
        });
    let is_reserved = is_type || RESERVED.split(' ').any(|word| word == camel);

    if !begins_with_letter
        || is_reserved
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
    let is_capitalised = name.starts_with(|letter: char| letter.is_ascii_uppercase());
    if !is_capitalised || !name.chars().all(|letter| letter.is_ascii_alphanumeric()) {
        return Err(ExportError::Name(name.to_owned()));
    }
    Ok(name.to_owned())
}
