//! Translates compiled [Noir] programs to R1CS, so that the crate `zk-program` can create Groth16
//! keys and proofs for them.
//!
//! The compiler writes an *artifact*: a JSON file with the types of the parameters (the ABI), and
//! with the program in the format [ACIR]. An ACIR program is a list of *opcodes* over variables
//! that are called *witnesses*.
//!
//! ```text
//! artifact --translate--> R1CS                                 NoirProgram::from_artifact
//! Prover.toml --Noir's VM--> witnesses --translate--> wires    NoirProgram::execute
//! ```
//!
//! Both lines use the same translation, so the wires always fit the constraints.
//!
//! # What it guarantees
//!
//! The translation is sound: public inputs satisfy the R1CS only if they satisfy the ACIR program.
//! Differential tests compare the R1CS with the validator of Noir's crate `acvm`. The translation
//! range-checks each operand itself, because the compiler removes range checks that other opcodes
//! imply. It rejects any opcode that it cannot translate.
//!
//! # Limits
//!
//! `NoirProgram::execute` runs the unconstrained functions of the artifact without a limit of time
//! or memory. Noir's VM does not erase its copies of the inputs. `docs/zk/noir.md` lists the
//! opcodes and their costs.
//!
//! The crate is empty without its feature `acvm`. Test it with `cargo test -p noir --features
//! acvm`.
//!
//! [Noir]: https://noir-lang.org
//! [ACIR]: https://docs.rs/acir/1.0.0
#![cfg(feature = "acvm")]

mod abi;
mod artifact;
mod audit;
mod builder;
mod constraints;
mod error;
mod machine;
mod noir_program;
mod search;
mod source;
#[cfg(test)]
mod tests;
mod translate;

pub use abi::Parameter;
pub use audit::{Audit, Hint, Verdict};
pub use error::NoirError;
pub use noir_program::{Cost, Execution, NoirProgram};
pub use search::{SearchEnd, SecondAnswer};

/// A compiled program for demos and comparisons. Its source is `samples/membership.nr`.
pub mod samples {
    /// The artifact of the statement `merkle`, written in Noir. Its parameters are `root`,
    /// `nullifier`, `scope` and `signal`, which are public, and `secret`, `position` and
    /// `path`.
    pub const MEMBERSHIP: &[u8] = include_bytes!("../samples/membership.json");
}

type Program = acir::circuit::Program<acir::FieldElement>;
type Function = acir::circuit::Circuit<acir::FieldElement>;
type Opcode = acir::circuit::Opcode<acir::FieldElement>;
type Values = acir::native_types::WitnessMap<acir::FieldElement>;
