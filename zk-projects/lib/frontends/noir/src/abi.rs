//! The types of the parameters of `main`, and their encoding as witnesses.
//!
//! The parameters are the witnesses 0, 1, ... in the order of their declaration. Arrays, tuples and
//! structs are flattened, and a string is an array of bytes. The witnesses of the returned value
//! follow directly.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use acir::native_types::Witness;
use ark_bn254::Fr;
use ark_ff::PrimeField;
use num_bigint::{BigInt, BigUint};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::Function;
use crate::error::NoirError;

/// The name of the returned value, as in `Prover.toml`.
const RETURN: &str = "return";
/// Maximum length of a number as text. A field element has at most 77 decimal digits.
const MAX_NUMBER_BYTES: usize = 100;

pub(crate) const DATA_BUS: &str =
    "the data bus exists only in Aztec's proof system; use `pub` parameters and a `pub` result";

/// A parameter of `main`, or its returned value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Parameter {
    /// The name of the parameter, or `return`.
    pub name: String,
    /// The type in Noir's syntax, such as `[u8; 32]`.
    #[serde(rename = "type")]
    pub type_name: String,
    /// True if the value is a public input of the proof.
    pub public: bool,
    /// Number of field elements in the value.
    pub elements: usize,
}

#[derive(Deserialize)]
pub(crate) struct Abi {
    parameters: Vec<Declaration>,
    return_type: Option<Declaration>,
    /// Maps the selector of an assertion to a description of its message.
    #[serde(default)]
    error_types: HashMap<String, Value>,
}

#[derive(Deserialize)]
struct Declaration {
    #[serde(default = "return_name")]
    name: String,
    #[serde(rename = "type", alias = "abi_type")]
    kind: Type,
    visibility: Visibility,
}

fn return_name() -> String {
    RETURN.to_owned()
}

#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Visibility {
    Public,
    Private,
    DataBus,
}

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Type {
    Field,
    Boolean,
    Integer {
        sign: Sign,
        width: u8,
    },
    String {
        length: usize,
    },
    Array {
        length: usize,
        #[serde(rename = "type")]
        element: Box<Type>,
    },
    Tuple {
        fields: Vec<Type>,
    },
    Struct {
        path: String,
        fields: Vec<Member>,
    },
}

#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Sign {
    Signed,
    Unsigned,
}

#[derive(Deserialize)]
pub(crate) struct Member {
    name: String,
    #[serde(rename = "type")]
    kind: Type,
}

/// One field element of a parameter or of the returned value.
pub(crate) struct Element {
    pub(crate) witness: Witness,
    /// A name such as `path[2]` or `return.fee`.
    pub(crate) name: String,
    pub(crate) role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Public,
    Private,
    Returned,
}

impl Abi {
    fn declarations(&self) -> impl Iterator<Item = (&Declaration, Role)> {
        let parameters = self.parameters.iter().map(|p| match p.visibility {
            Visibility::Public => (p, Role::Public),
            _ => (p, Role::Private),
        });
        parameters.chain(self.return_type.iter().map(|r| (r, Role::Returned)))
    }

    /// Checks that the ABI and the bytecode agree about which witnesses are public, private and
    /// returned.
    pub(crate) fn check(&self, main: &Function) -> Result<(), NoirError> {
        let mut declared = 0_usize;
        for (declaration, _) in self.declarations() {
            if declaration.visibility == Visibility::DataBus {
                return Err(NoirError::Unsupported {
                    name: "call_data or return_data".to_owned(),
                    location: format!("`{}` of main", declaration.name),
                    advice: DATA_BUS,
                });
            }
            declared = declared.saturating_add(declaration.kind.size());
        }

        let actual = [
            (Role::Public, &main.public_parameters.0),
            (Role::Private, &main.private_parameters),
            (Role::Returned, &main.return_values.0),
        ];
        // The sizes are compared first, because a damaged ABI can declare more elements than fit
        // into memory.
        if declared == actual.iter().map(|(_, set)| set.len()).sum::<usize>() {
            let elements = self.elements();
            let witnesses = |role| -> BTreeSet<_> {
                let chosen = elements.iter().filter(|element| element.role == role);
                chosen.map(|element| element.witness).collect()
            };
            if actual.iter().all(|(role, set)| witnesses(*role) == **set) {
                return Ok(());
            }
        }

        Err(NoirError::Malformed(
            "`abi` does not match the parameters in `bytecode`".to_owned(),
        ))
    }

    pub(crate) fn parameters(&self) -> Vec<Parameter> {
        let describe = |(declaration, role): (&Declaration, Role)| Parameter {
            name: declaration.name.clone(),
            type_name: declaration.kind.to_string(),
            public: role != Role::Private,
            elements: declaration.kind.size(),
        };
        self.declarations().map(describe).collect()
    }

    /// Returns the elements of all parameters and of the returned value. The index of an element is
    /// the number of its witness.
    pub(crate) fn elements(&self) -> Vec<Element> {
        let mut elements = Vec::new();
        for (declaration, role) in self.declarations() {
            declaration.kind.visit(&declaration.name, &mut |name| {
                elements.push(Element {
                    witness: Witness(elements.len() as u32),
                    name: name.to_owned(),
                    role,
                });
            });
        }
        elements
    }

    /// Returns the message of an assertion, if it is a plain string.
    pub(crate) fn message(&self, selector: u64) -> Option<&str> {
        self.error_types.get(&selector.to_string())?["string"].as_str()
    }

    /// Parses inputs in TOML or JSON. Returns the values of the first witnesses, which include the
    /// returned value if the inputs name it.
    pub(crate) fn encode(&self, text: &[u8]) -> Result<Vec<Fr>, NoirError> {
        let inputs = parse(text).map_err(NoirError::Input)?;
        let is_declared = |name: &String| self.declarations().any(|(d, _)| d.name == *name);
        if let Some(name) = inputs.keys().find(|name| !is_declared(name)) {
            let message = format!("the program has no parameter `{name}`: remove it");
            return Err(NoirError::Input(message));
        }

        let mut values = Vec::new();
        for (Declaration { name, kind, .. }, role) in self.declarations() {
            if role != Role::Returned || inputs.contains_key(name) {
                kind.encode(inputs.get(name), name, &mut values)?;
            }
        }
        Ok(values)
    }
}

/// Parses TOML or JSON. An error names only the line, because the messages of the parsers quote the
/// text, which is secret.
fn parse(text: &[u8]) -> Result<Map<String, Value>, String> {
    if text.trim_ascii_start().starts_with(b"{") {
        return serde_json::from_slice(text)
            .map_err(|error| format!("line {} is not valid JSON", error.line()));
    }
    toml::from_slice(text).map_err(|error| {
        let before = text.iter().take(error.span().map_or(0, |span| span.start));
        let line = 1 + before.filter(|byte| **byte == b'\n').count();
        format!("line {line} is not valid TOML; write large numbers in quotes")
    })
}

/// The numbers that a numeric type can hold.
struct Bounds {
    least: BigInt,
    greatest: BigInt,
    /// The number that is added to a negative number to encode it.
    modulus: BigInt,
}

impl Type {
    /// Returns the number of field elements.
    fn size(&self) -> usize {
        match self {
            Self::Field | Self::Boolean | Self::Integer { .. } => 1,
            Self::String { length } => *length,
            Self::Array { length, element } => length.saturating_mul(element.size()),
            Self::Tuple { fields } => fields.iter().map(Self::size).fold(0, usize::saturating_add),
            Self::Struct { fields, .. } => {
                let sizes = fields.iter().map(|field| field.kind.size());
                sizes.fold(0, usize::saturating_add)
            }
        }
    }

    /// Calls `each` with the name of each field element, in order.
    fn visit(&self, name: &str, each: &mut impl FnMut(&str)) {
        match self {
            Self::Field | Self::Boolean | Self::Integer { .. } => each(name),
            Self::String { length } => (0..*length).for_each(|i| each(&format!("{name}[{i}]"))),
            // The size does not limit the length of such an array, so do not loop over it.
            Self::Array { element, .. } if element.size() == 0 => {}
            Self::Array { length, element } => {
                (0..*length).for_each(|i| element.visit(&format!("{name}[{i}]"), each));
            }
            Self::Tuple { fields } => {
                for (i, field) in fields.iter().enumerate() {
                    field.visit(&format!("{name}.{i}"), each);
                }
            }
            Self::Struct { fields, .. } => {
                for field in fields {
                    field.kind.visit(&format!("{name}.{}", field.name), each);
                }
            }
        }
    }

    /// Appends the field elements of an input to `out`.
    pub(crate) fn encode(
        &self,
        value: Option<&Value>,
        name: &str,
        out: &mut Vec<Fr>,
    ) -> Result<(), NoirError> {
        let error = |problem| NoirError::Input(format!("`{name}` {problem} {}", self.expected()));
        match (self, value.ok_or_else(|| error("is missing: set it to"))?) {
            (Self::Boolean, Value::Bool(bit)) => out.push(Fr::from(*bit)),
            (Self::String { length }, Value::String(text)) if text.len() == *length => {
                out.extend(text.bytes().map(Fr::from));
            }
            (Self::Array { length, element }, Value::Array(items)) if items.len() == *length => {
                for (i, item) in items.iter().enumerate() {
                    element.encode(Some(item), &format!("{name}[{i}]"), out)?;
                }
            }
            (Self::Tuple { fields }, Value::Array(items)) if items.len() == fields.len() => {
                for (i, (field, item)) in fields.iter().zip(items).enumerate() {
                    field.encode(Some(item), &format!("{name}.{i}"), out)?;
                }
            }
            (Self::Struct { fields, .. }, Value::Object(items)) if items.len() <= fields.len() => {
                for Member { name: field, kind } in fields {
                    kind.encode(items.get(field), &format!("{name}.{field}"), out)?;
                }
            }
            (_, value) => out.push(self.number(value).ok_or_else(|| error("must be"))?),
        }
        Ok(())
    }

    /// Returns `None` if the type is not numeric.
    fn bounds(&self) -> Option<Bounds> {
        let (sign, width) = match self {
            Self::Field => {
                let r = BigInt::from(BigUint::from(Fr::MODULUS));
                return Some(Bounds {
                    least: 1 - &r,
                    greatest: &r - 1,
                    modulus: r,
                });
            }
            Self::Boolean => (Sign::Unsigned, 1),
            Self::Integer { sign, width } => (*sign, *width),
            _ => return None,
        };

        let count: BigInt = BigInt::from(1) << width;
        let least: BigInt = match sign {
            Sign::Signed => -&count / 2,
            Sign::Unsigned => BigInt::ZERO,
        };
        Some(Bounds {
            greatest: &least + &count - 1,
            least,
            modulus: count,
        })
    }

    /// Parses a number in decimal or with `0x`. `acir` has a parser too, but it reduces large
    /// hexadecimal numbers without an error.
    fn number(&self, value: &Value) -> Option<Fr> {
        let bounds = self.bounds()?;
        let text = match value {
            Value::Number(number) => number.to_string(),
            Value::String(text) if text.len() <= MAX_NUMBER_BYTES => text.clone(),
            _ => return None,
        };

        let (sign, digits) = text.strip_prefix('-').map_or((1, &*text), |d| (-1, d));
        let (radix, digits) = digits.strip_prefix("0x").map_or((10, digits), |d| (16, d));
        if !digits.chars().all(|digit| digit.is_digit(radix)) {
            return None;
        }

        let number: BigInt = BigInt::parse_bytes(digits.as_bytes(), radix)? * sign;
        if number < bounds.least || number > bounds.greatest {
            return None;
        }
        ((number + &bounds.modulus) % bounds.modulus)
            .to_biguint()
            .map(Fr::from)
    }

    fn expected(&self) -> String {
        match (self, self.bounds()) {
            (Self::Field, _) => {
                "a Field: a whole number below the modulus of BN254, in quotes if it is large"
                    .to_owned()
            }
            (Self::Boolean, _) => "true or false".to_owned(),
            (_, Some(bounds)) => format!(
                "a whole number from {} to {}",
                bounds.least, bounds.greatest
            ),
            (Self::String { length }, _) => format!("a string of {length} bytes"),
            (Self::Struct { fields, .. }, _) => {
                let names: Vec<_> = fields.iter().map(|field| &*field.name).collect();
                format!("a table with exactly the keys {}", names.join(", "))
            }
            _ => format!("an array of the type {self}"),
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field => write!(out, "Field"),
            Self::Boolean => write!(out, "bool"),
            Self::Integer { sign, width } if *sign == Sign::Signed => write!(out, "i{width}"),
            Self::Integer { width, .. } => write!(out, "u{width}"),
            Self::String { length } => write!(out, "str<{length}>"),
            Self::Array { length, element } => write!(out, "[{element}; {length}]"),
            Self::Tuple { fields } => {
                let fields: Vec<_> = fields.iter().map(Self::to_string).collect();
                write!(out, "({})", fields.join(", "))
            }
            Self::Struct { path, .. } => write!(out, "{path}"),
        }
    }
}
