//! Finds and measures the programs of other projects.

use std::path::{Path, PathBuf};
use std::process::Command;

use test_support::root;

use super::process;
use crate::error::Result;
use crate::job::{Figures, quiet_disk};
use crate::report::Section;

/// Returns the script of snarkjs' command line. If the package or Node.js is not installed, adds a
/// note to the section and returns `None`.
pub(super) fn snarkjs(section: &mut Section) -> Option<PathBuf> {
    let modules = std::env::var_os("KEYPROOF_NODE_MODULES").map_or_else(
        || root().join("zk-projects").join("node_modules"),
        PathBuf::from,
    );
    let script = modules.join("snarkjs/build/cli.cjs").canonicalize().ok();
    let script = script.filter(|_| test_support::is_installed("node"));
    if script.is_none() {
        section.note("SKIPPED: snarkjs needs Node.js, and `npm ci` in zk-projects");
    }
    script
}

/// Like [`snarkjs`], for the prover of rapidsnark.
pub(super) fn rapidsnark(section: &mut Section) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|dir| dir.join("rapidsnark"));
    let program = candidates.find_map(|program| program.canonicalize().ok());
    if program.is_none() {
        section.note("SKIPPED: put rapidsnark's `prover` into the PATH as `rapidsnark`");
    }
    program
}

/// Runs `commands` in `dir`, one after another. Returns their total times and their highest peak of
/// memory, under names that begin with `name`.
pub(super) fn measure(
    name: &str,
    commands: impl IntoIterator<Item = Command>,
    dir: &Path,
) -> Result<Figures> {
    let mut seconds = 0.0;
    let mut cpu_seconds = 0.0;
    let mut peak_bytes = 0.0;
    for mut command in commands {
        quiet_disk();
        // `zk-prove` remembers here which keys it has checked.
        command.env("XDG_CACHE_HOME", dir).current_dir(dir);
        let usage = process::run(&mut command, &dir.join("output"))?;
        seconds += usage.seconds;
        cpu_seconds += usage.cpu_seconds;
        peak_bytes = usage.peak_bytes.max(peak_bytes);
    }

    Ok(Figures::from([
        (format!("{name}_s"), seconds),
        (format!("{name}_cpu_s"), cpu_seconds),
        (format!("{name}_peak_bytes"), peak_bytes),
    ]))
}
