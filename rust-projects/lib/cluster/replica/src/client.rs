//! Request ids.

/// Id of a client's request, chosen by the caller. Ids are never reused.
pub type Client = u64;
