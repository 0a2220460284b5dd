//! The tests of this crate, except the simulation, as one program, so that dependencies are linked
//! once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod hermitage;
mod lab;
mod local;
mod model;
mod pessimistic;
mod scenarios;
mod simulation;
mod support;
