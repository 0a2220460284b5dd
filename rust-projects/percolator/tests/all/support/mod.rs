//! Helpers shared by the tests.

pub(crate) mod draw;
pub(crate) mod script;
pub(crate) mod world;
