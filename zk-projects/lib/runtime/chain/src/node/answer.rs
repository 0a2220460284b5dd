//! The rule for all replies of a node: **a missing answer is not a fact**.
//!
//! A provider is many honest nodes behind one URL. Some are a few blocks behind, some have deleted
//! old data, and each request may reach another one. So `null`, an empty list and an error all mean
//! only that *this* node does not know. That something is absent needs positive evidence:
//!
//! | claim | evidence |
//! |---|---|
//! | a contract does not exist, a nonce is unused | the state of a block that the request names by its hash |
//! | a block has left the chain | another block with its number |
//! | there are no further events | the contract's checksum of its events |
//! | a transaction can never take effect | a final block in which something else has used its nonce |

use std::fmt::Display;

/// The reply of one of a provider's nodes. It has no default value, and no conversion to `Option`.
#[must_use]
pub(super) enum Answer<T> {
    Known(T),
    /// This node does not know, for the given reason. Another one may know, or this one later.
    NotYet(String),
}

impl<T> Answer<T> {
    pub(super) fn not_yet(reason: impl Display) -> Self {
        Self::NotYet(reason.to_string())
    }

    pub(super) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Answer<U> {
        match self {
            Self::Known(value) => Answer::Known(convert(value)),
            Self::NotYet(reason) => Answer::NotYet(reason),
        }
    }
}

/// Takes the value of a known answer. Otherwise returns `Ok(Answer::NotYet)` from the calling
/// function, as `std::task::ready!` does for `Poll`.
macro_rules! known {
    ($answer:expr) => {
        match $answer {
            Answer::Known(value) => value,
            Answer::NotYet(reason) => return Ok(Answer::NotYet(reason)),
        }
    };
}

pub(super) use known;
