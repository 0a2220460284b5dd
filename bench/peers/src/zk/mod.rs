//! `zk`: the time from an input to a proof, for Circom circuits of other projects.
//!
//! Every toolchain runs as its users run it, with the same generator, input and key. `witness`
//! covers the command that writes the `.wtns` file, `proof` the one that proves it, and `total` all
//! commands from the input to the proof. If a witness differs from ours, or a proof does not
//! verify, the measurement fails. gnark has only the figure `proof`, and a key of its own.

mod child;
mod files;
mod gnark;
mod plot;
pub(crate) mod process;
mod programs;
pub(crate) mod scaling;
pub(crate) mod setup;
mod synthetic;

use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use test_support::{is_installed, root};

use self::files::Files;
use self::gnark::Gnark;
use self::programs::measure;
use super::error::{Result, cannot, wrong};
use super::job::Figures;
use super::report::Section;
use super::settings::{Bench, rotated};

pub(crate) use child::ProofJob;

/// The directory with the default circuits and their libraries.
const CIRCUITS: &str = "bench/peers/circuits";
const DEFAULT_CIRCUITS: [&str; 4] = ["poseidon", "semaphore", "sha256", "rsa"];
/// Where circom looks for included files, below [`CIRCUITS`].
const LIBRARIES: [&str; 3] = [
    "node_modules",
    "node_modules/circomlib/circuits",
    "node_modules/@zk-kit/binary-merkle-root.circom/src",
];

/// The options of `zk`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CircuitOptions {
    /// Circuit for `zk`, with NAME.input.json beside it; may be repeated [default: those in
    /// bench/peers/circuits]
    #[arg(long, value_name = "NAME.circom")]
    circuit: Vec<PathBuf>,
}

/// The compared toolchains, with the paths of their programs.
#[derive(Clone, PartialEq)]
enum Toolchain {
    Keyproof(PathBuf),
    Snarkjs(PathBuf),
    /// circom's C++ generator, and rapidsnark.
    Native(PathBuf),
}

/// A compiled circuit with its input and keys.
struct Circuit {
    input: PathBuf,
    wasm: PathBuf,
    /// The C++ generator.
    generator: PathBuf,
    files: Files,
}

impl Toolchain {
    fn name(&self) -> &'static str {
        match self {
            Self::Keyproof(_) => "zk-prove",
            Self::Snarkjs(_) => "snarkjs",
            Self::Native(_) => "C++ and rapidsnark",
        }
    }

    /// Returns a command of the toolchain's program.
    fn command(&self, words: &[&str], files: &[&Path]) -> Command {
        let (program, script) = match self {
            Self::Keyproof(program) | Self::Native(program) => (&**program, None),
            Self::Snarkjs(script) => (Path::new("node"), Some(script)),
        };
        let mut command = Command::new(program);
        command.args(script).args(words).args(files);
        command
    }

    /// Returns the command that writes the witness to `wtns`.
    fn witness(&self, circuit: &Circuit, wtns: &Path) -> Command {
        let Circuit { input, wasm, .. } = circuit;
        let Self::Native(_) = self else {
            return self.command(&["wtns", "calculate"], &[wasm, input, wtns]);
        };
        let mut command = Command::new(&circuit.generator);
        command.args([input, wtns]);
        command
    }

    /// Returns the command that proves the witness of `files`, and writes `proof.json` and
    /// `public.json`.
    fn prove(&self, files: &Files) -> Command {
        let words: &[&str] = match self {
            Self::Native(_) => &[],
            _ => &["groth16", "prove"],
        };
        let mut command = self.command(words, &[&files.zkey, &files.wtns]);
        command.args(["proof.json", "public.json"]);
        command
    }

    /// Returns the commands that lead from the input to `proof.json` and `public.json`.
    fn full_prove(&self, circuit: &Circuit) -> Vec<Command> {
        let Circuit {
            input, wasm, files, ..
        } = circuit;
        match self {
            Self::Native(_) => vec![self.witness(circuit, &files.wtns), self.prove(files)],
            _ => vec![self.command(&["groth16", "fullprove"], &[input, wasm, &files.zkey])],
        }
    }

    fn measure(&self, circuit: &Circuit, dir: &Path) -> Result<Figures> {
        let wtns = dir.join("witness.wtns");
        let mut figures = measure("witness", [self.witness(circuit, &wtns)], dir)?;
        if fs::read(wtns)? != fs::read(&circuit.files.wtns)? {
            return Err(wrong(format!("another witness from {}", self.name())));
        }

        // The first proof of `zk-prove` with a key also checks the key's points.
        if let Self::Keyproof(_) = self {
            figures.extend(measure("first_total", self.full_prove(circuit), dir)?);
        }
        figures.extend(measure("total", self.full_prove(circuit), dir)?);
        circuit.files.verify(dir)?;

        figures.extend(measure("proof", [self.prove(&circuit.files)], dir)?);
        circuit.files.verify(dir)?;
        Ok(figures)
    }
}

/// Measures all toolchains with all circuits.
pub(crate) fn section(
    bench: &Bench,
    options: &CircuitOptions,
    section: &mut Section,
) -> Result<()> {
    require_circom()?;
    let mut toolchains = vec![Toolchain::Keyproof(bench.zk_prove()?)];
    toolchains.extend(programs::snarkjs(section).map(Toolchain::Snarkjs));
    toolchains.extend(programs::rapidsnark(section).map(Toolchain::Native));

    let programs = bench.temporary()?;
    let gnark = Gnark::build(programs.path(), section)?;

    let mut sources = options.circuit.clone();
    if sources.is_empty() {
        let count = if bench.quick {
            1
        } else {
            DEFAULT_CIRCUITS.len()
        };
        let path = |name| root().join(format!("{CIRCUITS}/{name}.circom"));
        sources.extend(DEFAULT_CIRCUITS[..count].iter().map(path));
    }

    for source in sources {
        let name = source.file_stem().unwrap_or_default().display();
        let dir = bench.temporary()?;
        eprintln!("bench: compiling {name}");
        let circuit = prepare(&absolute(&source)?, &toolchains, dir.path())?;
        if let Some(gnark) = &gnark {
            gnark.setup(dir.path())?;
        }

        let named = |figures: Figures| {
            let rename = |(quantity, value)| (format!("{name} {quantity}"), value);
            figures.into_iter().map(rename).collect()
        };
        for run in 0..bench.runs {
            for toolchain in rotated(run, &toolchains) {
                eprintln!("bench: run {}: {name}, {}", run + 1, toolchain.name());
                let figures = toolchain.measure(&circuit, bench.temporary()?.path())?;
                section.add(run, toolchain.name(), named(figures));
            }
            if let Some(gnark) = &gnark {
                section.add(
                    run,
                    "gnark",
                    named(gnark.prove(dir.path(), &circuit.files)?),
                );
            }
        }
    }
    Ok(())
}

fn require_circom() -> Result<()> {
    if !is_installed("circom") || !root().join(CIRCUITS).join(LIBRARIES[0]).is_dir() {
        return Err(
            format!("this comparison needs circom, and `npm ci --prefix {CIRCUITS}`").into(),
        );
    }
    Ok(())
}

/// Returns the command that compiles a circuit's constraints into the current directory.
fn circom(source: &Path) -> Command {
    let mut command = Command::new("circom");
    command
        .arg(source)
        .args(["--prime", "bn128", "--O2", "--r1cs"]);
    for library in LIBRARIES {
        command.arg("-l").arg(root().join(CIRCUITS).join(library));
    }
    command
}

/// Compiles the circuit into `dir`. The first toolchain, ours, creates its key and its witness.
fn prepare(source: &Path, toolchains: &[Toolchain], dir: &Path) -> Result<Circuit> {
    let name = source.file_stem().unwrap_or_default().display();
    let keys = dir.join("keys");
    let circuit = Circuit {
        input: source.with_extension("input.json"),
        wasm: dir.join(format!("{name}_js/{name}.wasm")),
        generator: dir.join(format!("{name}_cpp/{name}")),
        files: Files::new(&keys),
    };
    let run = |command: &mut Command, at: &Path| {
        process::run(command.current_dir(at), &dir.join("output")).map(drop)
    };

    run(circom(source).args(["--wasm", "--c"]), dir)?;
    if toolchains
        .iter()
        .any(|toolchain| matches!(toolchain, Toolchain::Native(_)))
    {
        run(&mut Command::new("make"), &dir.join(format!("{name}_cpp"))).map_err(cannot(
            "build the C++ generator, which needs nasm, GMP and nlohmann-json",
        ))?;
    }

    let ours = &toolchains[0];
    fs::rename(dir.join(format!("{name}.r1cs")), dir.join("circuit.r1cs"))?;
    run(&mut ours.command(&["setup", "circuit.r1cs"], &[]), dir)?;
    run(&mut ours.witness(&circuit, &circuit.files.wtns), dir)?;
    run(&mut ours.prove(&circuit.files), &keys)?;
    Ok(circuit)
}
