//! `cargo xtask install`: builds all programs, and copies them into one directory.
//!
//! The programs get a directory of their own, because a later `cargo run` replaces those in
//! `target/release` with builds that have fewer features.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io};

use serde::Deserialize;

use crate::metadata::Metadata;
use crate::run::{Error, cannot, command, root};

/// The separate workspace of the zkVM.
const ZKVM: &str = "zk-projects/systems/zkvm";

/// Options of `cargo xtask install`.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask install
  cargo xtask install --debug
  cargo xtask install --zkvm --to ~/.local/bin")]
pub(crate) struct Arguments {
    /// Directory for the programs, created if missing [default: target/bin]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,

    /// Install debug builds, which reuse the crates that `cargo test` has compiled. The zkVM is
    /// always a release build
    #[arg(long)]
    debug: bool,

    /// Also build `zk-prove zkvm`. Takes much longer, and needs a C++ compiler
    #[arg(long)]
    zkvm: bool,

    /// Also build `kvs-server --engine fjall`
    #[arg(long)]
    fjall: bool,
}

/// Builds and installs the programs, and prints the line that adds them to `PATH`.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Error> {
    // Report a wrong directory or a missing compiler before the long build.
    let default = root().join("target/bin");
    let directory = arguments.to.as_ref().unwrap_or(&default);
    let directory = writable_directory(directory)
        .map_err(cannot(format!("write to {}", directory.display())))?;
    if arguments.zkvm {
        check_cpp_compiler()?;
    }

    // With all default members selected, the crates of an earlier `cargo run --bin` are reused.
    let members = Metadata::read()?.workspace_default_members;
    let mut options = vec![
        "--package=zk-prove-halo2",
        "--features=zk-prove/noir,kvs-server/tikv",
    ];
    for member in &members {
        options.extend(["--package", member]);
    }
    if !arguments.debug {
        options.push("--release");
    }
    if arguments.fjall {
        options.push("--features=kvs-server/fjall");
    }

    install(&build(root(), &options)?, &directory)?;
    if arguments.zkvm {
        install(&build(&root().join(ZKVM), &["--release"])?, &directory)?;
    }

    let path = env::var_os("PATH").unwrap_or_default();
    if !env::split_paths(&path).any(|entry| entry == directory) {
        eprintln!("\nTo use these programs in this shell, run:");
        println!("export PATH=\"{}:$PATH\"", directory.display());
    }
    Ok(())
}

/// Creates `directory`, checks that it accepts files, and returns its absolute path.
fn writable_directory(directory: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(directory)?;
    tempfile::tempfile_in(directory)?;
    directory.canonicalize()
}

fn check_cpp_compiler() -> Result<(), Error> {
    if env::var_os("CXX").is_some() || Command::new("c++").arg("--version").output().is_ok() {
        return Ok(());
    }
    Err(Error::Failed(
        "--zkvm needs a C++ compiler, and `c++` was not found: install g++ or clang".into(),
    ))
}

/// Runs `cargo build` in `workspace`, and returns the paths of its programs.
fn build(workspace: &Path, options: &[&str]) -> Result<Vec<PathBuf>, Error> {
    /// One line of Cargo's output.
    #[derive(Deserialize)]
    struct Message {
        executable: Option<PathBuf>,
    }

    let output = command("cargo", &["build", "--locked"])
        .arg("--message-format=json-render-diagnostics")
        .args(options)
        .current_dir(workspace)
        .stderr(Stdio::inherit())
        .output()
        .map_err(cannot("run `cargo build`"))?;
    if !output.status.success() {
        return Err(Error::Failed("the build failed: see above".into()));
    }

    let mut programs: Vec<_> = String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok()?.executable)
        .collect();
    programs.sort();
    Ok(programs)
}

fn install(programs: &[PathBuf], directory: &Path) -> Result<(), Error> {
    for program in programs {
        let name = program.file_name().expect("a program has a name");
        let installed = directory.join(name);

        // A running program cannot be overwritten, but another file can take its name.
        let copy = installed.with_extension("partial");
        fs::copy(program, &copy)
            .and_then(|_| fs::rename(&copy, &installed))
            .map_err(cannot(format!("install {}", installed.display())))?;

        eprintln!("   Installed {}", installed.display());
    }
    Ok(())
}
