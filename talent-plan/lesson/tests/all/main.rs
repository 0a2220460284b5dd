//! The tests of `lesson`.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod course;
mod demos;
mod portfolio;
mod project;
mod roadmap;
mod solutions;
mod viewer;
