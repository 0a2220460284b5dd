//! Runs the learner's compiled circuit with the program `zk-prove`.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::examples::{Examples, Input};
use crate::{Outcome, Output, Process, Program, Status, Stop, Trial, course, quote};

/// The file with the input of the last run.
pub(super) const INPUT: &str = "input.json";
/// The file with the witness of the last run of a circom circuit.
const WITNESS: &str = "valid.wtns";
const LIMIT: Duration = Duration::from_secs(300);

/// An input of a circuit, or another signal of its main component.
pub(super) struct Signal {
    /// The name with its indexes, such as `bits[0]`.
    pub(super) name: String,
    /// The position in a witness. It is unknown for Noir, and if the compiler has removed the
    /// signal.
    pub(super) wire: Option<usize>,
    pub(super) is_public: bool,
}

/// A `.r1cs` file of circom, or a compiled Noir program.
pub(super) struct Circuit {
    /// The absolute path of the file.
    pub(super) file: String,
    /// The witness program of circom, or `None` for Noir.
    pub(super) wasm: Option<String>,
    pub(super) signals: Vec<Signal>,
    zk_prove: PathBuf,
    directory: PathBuf,
    /// The learner's program, whose environment `zk-prove` gets.
    program: Program,
}

impl Circuit {
    /// Opens the circuit that `program` names. Returns it with the examples of `lesson`.
    pub(super) fn open(trial: &Trial, lesson: &str) -> Outcome<(Self, Examples)> {
        let path = PathBuf::from(trial.program.command().get_program());
        let mut circuit = Self {
            file: path.to_string_lossy().into_owned(),
            wasm: None,
            signals: Vec::new(),
            zk_prove: find_zk_prove()?,
            directory: trial.directory.clone(),
            program: trial.program.clone(),
        };
        match path
            .extension()
            .filter(|_| path.is_absolute() && path.is_file())
        {
            Some(extension) if extension == "r1cs" => circuit.read_circom(&path)?,
            Some(extension) if extension == "json" => circuit.read_noir()?,
            _ => {
                return Err(Stop::CannotTest(format!(
                    "{} is not a compiled circuit; set `program` in lesson.toml to the .r1cs file of circom, or to the .json file of Noir, with a slash as in ./circuit.r1cs",
                    circuit.file
                )));
            }
        }
        let has_signal = |name: &str| circuit.signals.iter().any(|signal| signal.name == name);
        let examples = Examples::of(lesson, has_signal);
        Ok((circuit, examples))
    }

    fn read_circom(&mut self, r1cs: &Path) -> Outcome<()> {
        let name = r1cs.file_stem().unwrap_or_default().to_string_lossy();
        let wasm = r1cs.with_file_name(format!("{name}_js/{name}.wasm"));
        let sym = r1cs.with_extension("sym");
        if let Some(missing) = [&wasm, &sym].into_iter().find(|path| !path.is_file()) {
            return Err(Stop::CannotTest(format!(
                "{} does not exist; compile with `circom --r1cs --wasm --sym --O0`",
                missing.display()
            )));
        }
        self.wasm = Some(wasm.to_string_lossy().into_owned());
        let counts = self.json(&["inspect", &self.file])?;
        let count = |name: &str| counts[name].as_u64().unwrap_or_default();
        let public = count("public_outputs") + count("public_inputs");
        // Each line is `label,wire,template,name`. The public signals have the first wires.
        for line in fs::read_to_string(sym)?.lines() {
            if let [_, wire, _, name] = line.split(',').collect::<Vec<_>>()[..]
                && let Some(name) = name.strip_prefix("main.")
                && !name.contains('.')
            {
                let wire = wire.parse::<usize>().ok();
                self.signals.push(Signal {
                    name: name.to_owned(),
                    wire,
                    is_public: wire.is_some_and(|wire| wire as u64 <= public),
                });
            }
        }
        Ok(())
    }

    fn read_noir(&mut self) -> Outcome<()> {
        self.json(&["inspect", &self.file])?;
        let program: Value = serde_json::from_slice(&fs::read(&self.file)?).unwrap_or_default();
        let abi = &program["abi"];
        let result = Some(&abi["return_type"]).filter(|result| !result.is_null());
        let parameters = abi["parameters"].as_array().into_iter().flatten();
        let signal = |parameter: &Value| Signal {
            name: parameter["name"].as_str().unwrap_or("return").to_owned(),
            wire: None,
            is_public: parameter["visibility"] == "public",
        };
        self.signals = parameters.chain(result).map(signal).collect();
        Ok(())
    }

    /// Runs the circuit. Returns the error if it refuses `input`.
    pub(super) fn refusal(&self, input: &Input) -> Outcome<Option<String>> {
        // `zk-prove` refuses an input file that other users can read.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(self.directory.join(INPUT))?;
        writeln!(file, "{:#}", Value::from(input.clone()))?;
        // The file exists only after an earlier run.
        let _ = fs::remove_file(self.directory.join(WITNESS));
        let output = self.run(&self.run_arguments())?;
        let error = output.stderr.trim().trim_start_matches("zk-prove: ");
        let error = error.replace(&format!("{}: ", self.wasm.as_deref().unwrap_or(INPUT)), "");
        Ok(output.stdout.is_empty().then_some(error))
    }

    /// Returns the witness of the last run, which must have accepted its input.
    pub(super) fn witness(&self) -> Outcome<Vec<u8>> {
        Ok(fs::read(self.directory.join(WITNESS))?)
    }

    /// Returns the arguments of `zk-prove` that run the circuit with the last input.
    pub(super) fn run_arguments(&self) -> Vec<&str> {
        match &self.wasm {
            Some(wasm) => vec!["groth16", "witness", wasm, INPUT, WITNESS],
            None => self.audit_arguments(),
        }
    }

    /// Returns the arguments of `zk-prove` that audit the circuit. The last run must have accepted
    /// its input.
    pub(super) fn audit_arguments(&self) -> Vec<&str> {
        match self.wasm {
            Some(_) => vec!["audit", &self.file, "--wtns", WITNESS],
            None => vec!["audit", &self.file, "--input", INPUT],
        }
    }

    /// Returns shell commands that create and verify a proof: from the file `witness`, or else from
    /// the last input.
    pub(super) fn proof_commands(&self, witness: Option<&str>) -> Vec<String> {
        let name = Path::new(&self.file).file_stem().unwrap_or_default();
        let key = format!("keys/{}.zkey", name.to_string_lossy());
        let setup = ["setup", &self.file];
        let prove = match witness {
            Some(witness) => vec!["groth16", "prove", &key, witness],
            None => vec!["prove", &self.file, "--input", INPUT, "--out", "."],
        };
        let verify = ["groth16", "verify", "keys", "public.json", "proof.json"];
        [&setup[..], &prove, &verify]
            .map(|arguments| self.command(arguments))
            .into()
    }

    /// Returns a call of `zk-prove` for a shell.
    pub(super) fn command(&self, arguments: &[&str]) -> String {
        let program = match in_path() {
            Some(found) if found == self.zk_prove => "zk-prove".into(),
            _ => self.zk_prove.to_string_lossy(),
        };
        let words = [&*program].into_iter().chain(arguments.iter().copied());
        words.map(quote).collect::<Vec<_>>().join(" ")
    }

    /// Runs `zk-prove --json`, and returns its result.
    pub(super) fn json(&self, arguments: &[&str]) -> Outcome<Value> {
        let output = self.run(&[arguments, &["--json"]].concat())?;
        serde_json::from_str(&output.stdout).map_err(|_| {
            if output.stderr.contains("without Noir") { Stop::NotInstalled("zk-prove was built without Noir; install it with `cargo install --path zk-projects/zk-prove --features noir` in your clone of keyproof".to_owned()) } else { Stop::CannotTest(output.stderr.trim().to_owned()) }
        })
    }

    /// Runs `zk-prove`. Its exit code is 1 if it refuses an input or finds a fault.
    pub(super) fn run(&self, arguments: &[&str]) -> Outcome<Output> {
        let mut command = self.program.with_environment(Command::new(&self.zk_prove));
        command.args(arguments).current_dir(&self.directory);
        let output = Process::run(&mut command, LIMIT)?;
        match output.status {
            Status::Code(0 | 1) => Ok(output),
            status => Err(Stop::CannotTest(format!(
                "`{}` failed: {status}\n{}",
                self.command(arguments),
                output.stderr.trim()
            ))),
        }
    }
}

/// Returns the `zk-prove` that was built or installed with this program, or else the one in `PATH`
/// or in the clone of keyproof.
fn find_zk_prove() -> Outcome<PathBuf> {
    let this = std::env::current_exe()?;
    // Cargo puts tests into a subdirectory of the directory with the programs.
    let is_test = this.parent().is_some_and(|parent| parent.ends_with("deps"));
    let beside = this.ancestors().nth(1 + usize::from(is_test)).into_iter();
    let built = course::root().into_iter().flat_map(|root| {
        ["target/release/zk-prove", "target/debug/zk-prove"].map(|path| root.join(path))
    });
    let beside = beside.map(|directory| directory.join("zk-prove"));
    let mut places = beside.chain(in_path()).chain(built);
    places.find(|path| path.is_file()).ok_or_else(|| {
        let reason = "this lesson needs the program zk-prove; install it with `cargo install --path zk-projects/zk-prove` in your clone of keyproof";
        Stop::NotInstalled(reason.to_owned())
    })
}

fn in_path() -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|directory| directory.join("zk-prove"))
        .find(|path| path.is_absolute() && path.is_file())
}
