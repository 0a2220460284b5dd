//! A key-value store, with a server and a client for the protocol of Redis.

mod batch;
mod client;
mod commands;
mod engine;
mod error;
mod pool;
mod record;
mod reply;
mod resp;
pub mod server;
mod sled_engine;
pub mod store;

pub use client::Client;
pub use commands::execute;
pub use engine::Engine;
pub use error::Error;
pub use pool::ThreadPool;
pub use reply::Reply;
pub use server::{Job, listen};
pub use sled_engine::SledEngine;
pub use store::{Changes, Store};
