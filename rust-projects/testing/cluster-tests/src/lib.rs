//! Code that the programs and the tests of this crate share.

mod regions;

pub use regions::{Region, Regions, nested};
