//! The tests of `lesson`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod bugs;
mod choices;
mod course;
mod demos;
mod editions;
mod layouts;
mod packages;
mod portfolio;
mod project;
mod roadmap;
mod solutions;
mod viewer;
