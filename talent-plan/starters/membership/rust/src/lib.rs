//! The part of this circuit that later circuits use too.

pub mod merkle;
