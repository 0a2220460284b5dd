//! One function for each command, in one module for each family of commands.

pub(crate) mod bitmaps;
pub(crate) mod counters;
pub(crate) mod expiry;
pub(crate) mod generic;
pub(crate) mod geo;
pub(crate) mod hashes;
pub(crate) mod hyperloglog;
pub(crate) mod inspect;
pub(crate) mod lcs;
pub(crate) mod lists;
pub(crate) mod pubsub;
pub(crate) mod replies;
pub(crate) mod scan;
pub(crate) mod scripts;
pub(crate) mod serialised;
pub(crate) mod sets;
pub(crate) mod sort;
pub(crate) mod sorted_sets;
pub mod stored_settings;
pub(crate) mod streams;
pub(crate) mod strings;
