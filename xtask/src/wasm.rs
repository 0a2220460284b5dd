//! `cargo xtask wasm`: compiles the prover for browsers. The result is checked in, so that other
//! builds need no second target.

use std::path::PathBuf;
use std::process::Command;

use crate::run::{Error, doing, report, root};

const TARGET: &str = "wasm32-unknown-unknown";
const PROGRAM: &str = "zk-projects/browser/package/prover.wasm";

/// Arguments of the command `cargo xtask wasm`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Change nothing; fail if prover.wasm differs from the compiled sources. Use the compiler
    /// that the package's README names
    #[arg(long)]
    check: bool,
}

/// Compiles the crate `browser`, and updates the checked-in program. With `--check`, only compares
/// them.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Error> {
    let home = std::env::home_dir().unwrap_or_default().join(".cargo");
    let cargo_home = std::env::var_os("CARGO_HOME").map_or(home, PathBuf::from);
    // The program contains the paths of sources for its panics. They must not depend on the
    // machine.
    let registries = std::fs::read_dir(cargo_home.join("registry/src"))
        .into_iter()
        .flatten()
        .flatten();
    let flags = registries
        .map(|registry| format!("--remap-path-prefix={}=crates", registry.path().display()));
    let directory = root().join("target/browser");
    let status = Command::new("cargo")
        .args([
            "build",
            "--locked",
            "-p",
            "browser",
            "--profile",
            "wasm",
            "--target",
            TARGET,
        ])
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            flags.collect::<Vec<_>>().join("\x1f"),
        )
        .env("CARGO_TARGET_DIR", &directory)
        .current_dir(root())
        .status();
    if !status.map_err(doing("start cargo"))?.success() {
        return Err(Error::Failed(format!(
            "the build failed; it needs `rustup target add {TARGET}`"
        )));
    }
    let compiled = std::fs::read(directory.join(TARGET).join("wasm/browser.wasm"));
    let (compiled, path) = (
        compiled.map_err(doing("read the program"))?,
        root().join(PROGRAM),
    );
    if !arguments.check {
        return std::fs::write(path, compiled).map_err(doing(format!("write {PROGRAM}")));
    }
    let differs = std::fs::read(path).ok() != Some(compiled);
    report(Vec::from_iter(differs.then(|| {
        format!("{PROGRAM} differs from the compiled sources")
    })))
}
