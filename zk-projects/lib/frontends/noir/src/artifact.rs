//! Reads the JSON file that the Noir compiler writes.

use std::io::{self, Read};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;

use crate::Program;
use crate::abi::Abi;
use crate::error::{NoirError, without_panic};
use crate::source::Sources;

/// Maximum size of a compressed part after decompression, in bytes.
pub(crate) const MAX_INFLATED: u64 = 1 << 30;

/// A compiled program whose ABI agrees with its function `main`.
pub(crate) struct Artifact {
    pub(crate) version: String,
    pub(crate) abi: Abi,
    pub(crate) program: Program,
    pub(crate) sources: Sources,
}

impl Artifact {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, NoirError> {
        let not_artifact = |reason: &str| NoirError::NotAnArtifact(reason.to_owned());
        let json: Value =
            serde_json::from_slice(bytes).map_err(|_| not_artifact("it is not JSON"))?;

        // The version comes first: other versions have other formats, and would only be reported as
        // damaged.
        let version = json["noir_version"].as_str();
        let version = version.ok_or_else(|| not_artifact("it has no `noir_version`"))?;
        let version = version.split('+').next().unwrap_or_default().to_owned();
        if !is_supported(&version) {
            return Err(NoirError::Version(version));
        }

        let bytecode = json["bytecode"].as_str();
        let bytecode = bytecode.ok_or_else(|| not_artifact("it has no `bytecode`"))?;
        let program = decode(bytecode)
            .ok_or_else(|| NoirError::Malformed("cannot decode `bytecode`".to_owned()))?;

        let abi = Abi::deserialize(&json["abi"])
            .map_err(|error| NoirError::Malformed(format!("`abi`: {error}")))?;
        let main = program.functions.first();
        abi.check(main.ok_or_else(|| NoirError::Malformed("no function `main`".to_owned()))?)?;

        Ok(Self {
            version,
            abi,
            program,
            sources: Sources::read(&json).unwrap_or_default(),
        })
    }
}

/// Returns whether the crate `acir` describes the output of this compiler. Later compilers are
/// refused too: `acir` ignores fields that it does not know, and such a field could contain a
/// constraint.
fn is_supported(version: &str) -> bool {
    let number_after = |prefix| version.strip_prefix(prefix)?.parse::<u32>().ok();
    number_after("1.0.0-beta.").is_some_and(|beta| beta >= 26)
        || number_after("1.0.0-rc.").is_some()
        || version == "1.0.0"
}

fn decode(bytecode: &str) -> Option<Program> {
    let compressed = STANDARD.decode(bytecode).ok()?;
    if !is_small_gzip(&compressed) {
        return None;
    }
    without_panic(|| Program::deserialize_program(&compressed))?.ok()
}

/// Returns whether the bytes are gzip data of less than [`MAX_INFLATED`] bytes. `acir` decompresses
/// without a limit.
pub(crate) fn is_small_gzip(bytes: &[u8]) -> bool {
    let mut inflated = flate2::read::GzDecoder::new(bytes).take(MAX_INFLATED);
    io::copy(&mut inflated, &mut io::sink()).is_ok_and(|size| size < MAX_INFLATED)
}
