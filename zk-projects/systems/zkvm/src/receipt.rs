//! Runs a program in the zkVM, proves the run, and verifies the proof. RISC Zero calls the proof a
//! *receipt*.
//!
//! A long run is split into parts, which RISC Zero calls segments. The receipt contains one STARK
//! for each part.

use std::panic;

use anyhow::{Context, Result, anyhow, ensure};
use risc0_binfmt::ProgramBinary;
use risc0_zkos_v1compat::V1COMPAT_ELF;
use risc0_zkvm::sha::Digestible;
use risc0_zkvm::{
    CompositeReceipt, CompositeReceiptVerifierParameters, Digest, ExecutorEnv, ExecutorImpl,
    InnerReceipt, ProverOpts, Receipt, Segment, SegmentReceipt, SegmentReceiptVerifierParameters,
    Session, SessionEvents, SimpleSegmentRef, VerifierContext, compute_image_id, get_prover_server,
};
use serde_json::json;
use systems_common::output::progress;

use crate::claim::{Claim, Statement};

/// The name of the proof system in `proof.json`.
pub const PROTOCOL: &str = "risc0";
/// A part has at most 2 to this power cycles. The prover's memory is proportional to the cycles of
/// one part.
const PART_CYCLES_LOG2: u32 = 17;
const MIN_CYCLES_LOG2: u32 = 12;
/// Maximum size of a decoded proof, in bytes.
const MAX_PROOF_BYTES: usize = 256 << 20;

/// Returns the statement's program together with the kernel that serves its system calls.
fn binary(statement: Statement) -> Vec<u8> {
    ProgramBinary::new(statement.elf(), V1COMPAT_ELF).encode()
}

/// Returns the *image id* of a statement: the hash of the zkVM's memory at the start. It takes the
/// place of a verifying key.
///
/// # Errors
/// The compiled program is invalid.
pub fn image_id(statement: Statement) -> Result<Digest> {
    compute_image_id(&binary(statement))
}

/// Runs the program of `statement` without proving it. This takes milliseconds.
///
/// # Errors
/// The program panics, because the statement is false for `input`.
pub fn execute(statement: Statement, input: &[u8]) -> Result<Session> {
    let mut environment = ExecutorEnv::builder();
    environment
        .segment_limit_po2(PART_CYCLES_LOG2)
        .write_slice(input);
    let mut executor = ExecutorImpl::from_elf(environment.build()?, &binary(statement))?;

    // Keep the parts in memory: they contain the secret input, and `run` would write them to
    // temporary files.
    executor.run_with_callback(|part| Ok(Box::new(SimpleSegmentRef::new(part))))
}

/// Proves a run.
///
/// # Errors
/// The prover fails.
pub fn prove(mut run: Session) -> Result<Vec<u8>> {
    run.add_hook(Progress {
        parts: run.segments.len(),
    });
    let prover = get_prover_server(&ProverOpts::composite())?;
    let receipt = prover.prove_session(&VerifierContext::default(), &run)?;
    encode(&receipt.receipt.inner.composite()?.segments)
}

/// Checks that `proof` shows a complete run of the claim's program that ends with the claim's
/// journal.
///
/// # Errors
/// The reason why the proof is refused.
pub fn verify(claim: &Claim, proof: &[u8]) -> Result<()> {
    let parts = decode(proof).context("the proof is damaged")?;

    // This type has no constructor. It is not read from the proof, because nested assumptions could
    // overflow the stack.
    let mut composite: CompositeReceipt = serde_json::from_value(json!({
        "segments": [],
        "assumption_receipts": [],
        "verifier_parameters": CompositeReceiptVerifierParameters::default().digest(),
    }))?;
    composite.segments = parts;
    let receipt = Receipt::new(InnerReceipt::Composite(composite), claim.journal());
    let id = image_id(claim.statement())?;

    // RISC Zero's verifier panics for some invalid proofs, for example those that are too short.
    match panic::catch_unwind(|| receipt.verify(id)) {
        Ok(Ok(())) => Ok(()),
        _ => Err(anyhow!(
            "the proof does not show that the program ended with these public values"
        )),
    }
}

fn encode(parts: &[SegmentReceipt]) -> Result<Vec<u8>> {
    let format = bincode::config::legacy();
    Ok(bincode::serde::encode_to_vec(parts, format)?)
}

/// Decodes the parts of a proof. Also checks the bytes that RISC Zero's verifier ignores, so that
/// every changed byte is noticed.
fn decode(proof: &[u8]) -> Result<Vec<SegmentReceipt>> {
    let format = bincode::config::legacy().with_limit::<MAX_PROOF_BYTES>();
    let (parts, _): (Vec<SegmentReceipt>, _) = bincode::serde::decode_from_slice(proof, format)?;

    let parameters = SegmentReceiptVerifierParameters::default().digest();
    for (index, part) in (0..).zip(&parts) {
        ensure!(part.index == index && part.verifier_parameters == parameters);
        // The second word of a STARK is the logarithm of its cycles.
        ensure!(
            part.seal
                .get(1)
                .is_some_and(|log2| (MIN_CYCLES_LOG2..=PART_CYCLES_LOG2).contains(log2))
        );
    }

    ensure!(encode(&parts)? == proof);
    Ok(parts)
}

/// A hook that shows which part the prover works on.
struct Progress {
    parts: usize,
}

impl SessionEvents for Progress {
    fn on_pre_prove_segment(&self, part: &Segment) {
        let number = part.index + 1;
        let parts = self.parts;
        progress(&format!(
            "proving part {number} of {parts}; each takes a minute or more"
        ));
    }
}
