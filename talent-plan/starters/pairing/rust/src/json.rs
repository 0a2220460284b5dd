//! The JSON form of all values. You do not need to change this file.
//!
//! - An element of the field is a decimal string. Of n and n - r, the one nearer to 0 is printed.
//! - A point is the list of its coordinates as decimal strings: `[x, y]` in G1, and `[x0, x1, y0,
//!   y1]` in G2. All coordinates of the point zero are 0.
//! - A struct is an object, an integer is a number, and `None` is `null`.

use ark_bn254::{Fq, Fr};
use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{Field, PrimeField, Zero};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Hashes any values to an element of the field: `hash("example", &[&point, &number])`.
///
/// The result is SHA-256 of the JSON list `[label, parts...]` without spaces, as a big-endian
/// number modulo r. The label keeps hashes for different purposes apart.
pub fn hash(label: &str, parts: &[&dyn Encode]) -> Fr {
    let mut list = vec![json!(label)];
    list.extend(parts.iter().map(|part| part.encode()));
    Fr::from_be_bytes_mod_order(&Sha256::digest(json!(list).to_string()))
}

/// An object with the name of a function in `call`, and one field for each argument.
pub struct Request(pub Value);

impl Request {
    pub fn get<T: Decode>(&self, name: &str) -> Result<T, String> {
        T::decode(&self.0[name]).ok_or_else(|| format!("`{name}` is missing or invalid"))
    }

    pub fn list<T: Decode>(&self, name: &str) -> Result<Vec<T>, String> {
        self.get(name)
    }
}

pub trait Encode {
    fn encode(&self) -> Value;
}

pub trait Decode: Sized {
    fn decode(value: &Value) -> Option<Self>;
}

impl Encode for Fr {
    fn encode(&self) -> Value {
        if -*self < *self {
            json!(format!("-{}", -*self))
        } else {
            json!(self.to_string())
        }
    }
}

impl Decode for Fr {
    fn decode(value: &Value) -> Option<Self> {
        value.as_str()?.parse().ok()
    }
}

impl<Curve: SWCurveConfig> Encode for Projective<Curve> {
    fn encode(&self) -> Value {
        let (x, y) = self.into_affine().xy().unwrap_or_default();
        let parts = x.to_base_prime_field_elements();
        let parts = parts.chain(y.to_base_prime_field_elements());
        parts.map(|part| part.to_string()).collect()
    }
}

impl<Curve: SWCurveConfig<BaseField: Field<BasePrimeField = Fq>>> Decode for Projective<Curve> {
    /// Refuses a point outside of the group, because proofs are not sound with such points.
    fn decode(value: &Value) -> Option<Self> {
        let parts = value.as_array()?.iter();
        let parts = parts.map(|part| part.as_str()?.parse().ok());
        let parts: Vec<Fq> = parts.collect::<Option<_>>()?;

        let (x, y) = parts.split_at(parts.len() / 2);
        let x = Curve::BaseField::from_base_prime_field_elems(x.to_vec())?;
        let y = Curve::BaseField::from_base_prime_field_elems(y.to_vec())?;
        if x.is_zero() && y.is_zero() {
            return Some(Self::zero());
        }

        let point = Affine::<Curve>::new_unchecked(x, y);
        let is_valid = point.is_on_curve() && point.is_in_correct_subgroup_assuming_on_curve();
        is_valid.then(|| point.into())
    }
}

impl<T: Encode> Encode for &[T] {
    fn encode(&self) -> Value {
        self.iter().map(T::encode).collect()
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self) -> Value {
        self.as_slice().encode()
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn decode(value: &Value) -> Option<Self> {
        value.as_array()?.iter().map(T::decode).collect()
    }
}

impl<T: Encode> Encode for Option<T> {
    fn encode(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::encode)
    }
}

macro_rules! plain_values {
    ($($name:ty),*) => {$(
        impl Encode for $name {
            fn encode(&self) -> Value {
                json!(self)
            }
        }

        impl Decode for $name {
            fn decode(value: &Value) -> Option<Self> {
                serde_json::from_value(value.clone()).ok()
            }
        }
    )*};
}

plain_values!(bool, u32, u64, usize);

/// Defines structs with public fields, and their JSON form.
macro_rules! structs {
    ($($(#[$meta:meta])* struct $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[$doc])* pub $field: $type,)*
        }

        impl Encode for $name {
            fn encode(&self) -> serde_json::Value {
                serde_json::json!({$(stringify!($field): self.$field.encode(),)*})
            }
        }

        impl Decode for $name {
            fn decode(value: &serde_json::Value) -> Option<Self> {
                Some(Self { $($field: Decode::decode(&value[stringify!($field)])?,)* })
            }
        }
    )*};
}

pub(crate) use structs;
