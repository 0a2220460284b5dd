//! One interface to Groth16 key generation, proving and verification, for circuits from any
//! frontend. A *program* is a circuit with its witness generator.
//!
//! ```text
//! Circuit   name, public inputs, constraints   ->  KeyDirectory::create_insecure, or write with a ceremony's key
//! Program   input document -> witness          ->  KeyDirectory::prove
//!                                                  KeyDirectory::load_verifier
//! ```
//!
//! This is the only library for proofs that opens files.

pub mod arkworks;
mod checked;
mod directory;
mod key_file;
mod mapped;
mod program;

pub use checked::CheckedKeyCache;
pub use directory::{InvalidFile, KeyDirectory, KeyDirectoryError, Manifest, ManifestInput};
pub use mapped::MappedFile;
pub use program::{Circuit, Program, ProgramError, Proved, StatementProgram, WitnessError};

curves::compile_for_each_curve!(E =>
    KeyDirectory::create_insecure::<E>,
    KeyDirectory::prove::<E>,
);
