//! The Groth16 zk-SNARK over BN254 and BLS12-381 ([Groth 2016](https://eprint.iacr.org/2016/260),
//! section 3.2): trusted setup, prover, verifier, Solidity verifier contracts, and snarkjs' file
//! formats.
//!
//! # Prove a Circom circuit
//!
//! You need the `.zkey` of snarkjs or `zk-prove`, and the `.wasm` of circom. Add this crate, and
//! the crate that runs the `.wasm`. `URL` is the address from which you have cloned keyproof:
//!
//! ```sh
//! cargo add --git URL proof circom
//! ```
//!
//! ```
//! use std::fs;
//!
//! use circom::{Calculator, Limits, read_inputs};
//! use proof::OsRng;
//! use proof::files::{json, zkey};
//! use proof::prove::Prover;
//! use proof::verify::Verifier;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//! #   std::env::set_current_dir("tests/golden/ranges")?;
//!     // Load the circuit once, for any number of proofs.
//!     let calculator = Calculator::new(&fs::read("circuit.wasm")?, Limits::default())?;
//!     let prover = Prover::new(zkey::read(&fs::read("final.zkey")?)?)?;
//!
//!     let inputs = read_inputs(br#"{"tag": 7, "price": 200, "amount": 255}"#)?;
//!     let witness = calculator.witness(&inputs)?;
//!     let proof = prover.prove(&witness, &mut OsRng)?;
//!     let public = prover.public_inputs(&witness);
//!
//!     // The verifier needs only the small verification key.
//!     let key = json::read_verifying_key(&fs::read("verification_key.json")?)?;
//!     Verifier::new(key)?.verify(public, &proof)?;
//!
//!     // These are snarkjs' proof.json and public.json.
//!     println!("{}", json::write_proof(&proof));
//!     println!("{}", json::write_public(public));
//!     Ok(())
//! }
//! ```
//!
//! The example's files are in `tests/golden/ranges`. Build with `--release`. For a single proof
//! with a large key, [`prove::prove_from_file`] needs less memory.
//!
//! The example is for BN254. Each of its readers has a twin for any curve, such as
//! `zkey::read_for::<Bls12_381>`. [`files::curve_of`] tells a file's curve, and [`with_curve`]
//! turns that into a type.
//!
//! # Read the code
//!
//! 1. `examples/prove.rs`: a circuit, its key, a proof and a forgery. Run it with `cargo run
//!    --example prove-factors`.
//! 2. [`statement`] and [`circuit`]: the two traits that an application implements.
//! 3. [`r1cs`]: the rank-1 constraint system (R1CS), as three sparse matrices.
//! 4. [`key`] and `setup/local.rs`: the common reference string, and a single-party setup.
//! 5. [`prove`]: the prover's FFTs, multi-scalar multiplications and blinding.
//! 6. [`verify`] and [`solidity`]: the pairing check, in Rust and as a contract.

pub mod arkworks;
pub mod circuit;
pub mod digest;
pub mod field_text;
pub mod files;
pub mod input;
pub mod key;
pub mod payload;
pub mod prove;
pub mod r1cs;
pub mod setup;
pub mod solidity;
pub mod statement;
pub mod verify;

#[doc(no_inline)]
pub use curves::{Bls12_381, Bn254, Curve, CurveName, with_curve};

/// The random numbers of the operating system, for proofs and keys.
#[doc(no_inline)]
pub use ark_std::rand::rngs::OsRng;

curves::compile_for_each_curve!(E =>
    files::json::read_proof_for::<E>,
    files::json::read_verifying_key_for::<E>,
    files::json::write_proof::<E>,
    files::json::write_verifying_key::<E>,
    files::r1cs::read_for::<E>,
    files::wtns::read_for::<curves::Fr<E>>,
    files::zkey::KeyFile::<E>::check_subgroup,
    files::zkey::KeyFile::<E>::checks_digest,
    files::zkey::KeyFile::<E>::difference_from,
    files::zkey::read_for::<E>,
    files::zkey::write::<E>,
    prove::Prover::<E>::new,
    prove::Prover::<E>::prove_constraints,
    prove::prove_from_file::<E>,
    r1cs::R1cs::<E>::digest,
    setup::contribute::beacon::<E>,
    setup::contribute::contribute::<E>,
    setup::insecure_setup::<E>,
    setup::verify::verify::<E>,
    solidity::words::<E>,
    verify::Verifier::<E>::new,
);
