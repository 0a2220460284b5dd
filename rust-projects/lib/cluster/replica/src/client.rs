//! The identity of a request towards the caller.

/// Id of a client's request, chosen by the caller. Ids are never reused.
pub type Client = u64;
