//! Runs the commands of a system, each in a process of its own, and measures them.

use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use command_line::secrets;
use procfs_core::process::{Stat, Status};
use procfs_core::{CpuInfo, FromRead};
use proof::files::json;
use proof::solidity;
use serde::Serialize;
use serde_json::Value;
use tempfile::TempDir;
use zk_program::KeyDirectory;

use super::circom;
use super::systems::{Contract, System};
use crate::error::CliError;
use crate::paths;

/// A command is not repeated after this time.
const REPEAT_FOR: Duration = Duration::from_secs(10);
/// Time between two readings of a process's peak memory.
const POLL: Duration = Duration::from_millis(2);
/// Sizes of uncompressed points of BN254.
const G1_BYTES: usize = 64;
const G2_BYTES: usize = 128;

/// The costs of one system. A value is `None` if it was not measured.
#[derive(Debug, Default, Serialize)]
pub(super) struct Costs {
    /// Duration of the command `setup` without a ceremony.
    pub(super) setup_ms: Option<f64>,
    /// Time to read or compute the proving key.
    pub(super) loading_ms: Option<f64>,
    /// Time to compute witness and proof, and to verify the proof once.
    pub(super) proving_ms: Option<f64>,
    /// Processor time of the whole command `prove`, on all cores.
    pub(super) processor_ms: Option<f64>,
    /// Peak resident memory of the command `prove`.
    pub(super) memory_bytes: Option<f64>,
    /// Time to verify with a key that is already loaded.
    pub(super) verifying_ms: Option<f64>,
    pub(super) proof_bytes: Option<f64>,
    pub(super) proving_key_bytes: Option<f64>,
    pub(super) verifying_key_bytes: Option<f64>,
    /// Gas of a transaction that only verifies the proof.
    pub(super) gas: Option<f64>,
    pub(super) contract_bytes: Option<f64>,
}

/// A command that has ended.
struct Run {
    /// The JSON result; `Null` if the command printed none.
    result: Value,
    errors: String,
    success: bool,
    elapsed_ms: f64,
    processor_ms: Option<f64>,
    memory_bytes: Option<f64>,
}

impl Run {
    fn number(&self, field: &str) -> Option<f64> {
        self.result[field].as_f64()
    }
}

/// Runs the commands of one system in a temporary directory.
pub(super) struct Runner<'a> {
    system: &'a System,
    runs: u32,
    directory: TempDir,
}

impl<'a> Runner<'a> {
    pub(super) fn new(system: &'a System, runs: u32) -> Result<Self, CliError> {
        let directory = paths::temporary_directory()?;
        secrets::write_new(&directory.path().join("input"), system.input.as_bytes())?;
        for (name, content) in &system.files {
            paths::write(&directory.path().join(name), content)?;
        }

        Ok(Self {
            system,
            runs,
            directory,
        })
    }

    /// Creates keys and proofs. Fails unless another process accepts the proof, and refuses it for
    /// a changed public input.
    pub(super) fn measure(&self) -> Result<Costs, CliError> {
        let statement = self.system.statement;
        let input = self.system.input_option;

        let (setup, keys) = if self.system.has_keys {
            let setup = self.succeed(&format!("setup {statement} --out keys"))?;
            (Some(setup), "--keys keys")
        } else {
            (None, "")
        };

        let prove = format!("prove {statement} {keys} {input} input --out .");
        let proofs = self.repeat(|| self.succeed(&prove))?;

        let files = format!("{keys} --proof proof.json --public");
        let verify = format!("verify {statement} {files} public.json");
        let verdicts = self.repeat(|| self.succeed(&verify))?;

        self.change_public_input()?;
        let changed = self.run(&format!("verify {statement} {files} changed.json"))?;
        if changed.result["accepted"] != false {
            let problem = format!("a changed public input was not refused. {}", changed.errors);
            return Err(self.failure(problem));
        }

        let of_setup = |field| setup.as_ref()?.number(field);
        let of_proofs = |value: fn(&Run) -> Option<f64>| median(proofs.iter().filter_map(value));
        let mut costs = Costs {
            setup_ms: setup.as_ref().map(|setup| setup.elapsed_ms),
            loading_ms: of_proofs(|run| run.number("loading_ms")),
            proving_ms: of_proofs(|run| {
                Some(run.number("proving_ms")? + run.number("witness_ms").unwrap_or(0.0))
            }),
            processor_ms: of_proofs(|run| run.processor_ms),
            memory_bytes: of_proofs(|run| run.memory_bytes),
            verifying_ms: median(verdicts.iter().filter_map(|run| run.number("verifying_ms"))),
            proof_bytes: of_proofs(|run| run.number("proof_bytes")),
            proving_key_bytes: of_setup("proving_key_bytes"),
            verifying_key_bytes: of_setup("verifying_key_bytes"),
            ..Costs::default()
        };

        match self.system.contract {
            Contract::Groth16 => self.measure_groth16(&mut costs)?,
            Contract::Call => {
                // Without a Solidity compiler, the command has no result, and the gas remains
                // unknown.
                let call = self.run(&format!("call {files} public.json"))?;
                if call.result["accepted"] == false {
                    return Err(self.failure("the contract refused a valid proof"));
                }
                costs.gas = call.number("gas");
                costs.contract_bytes = call.number("contract_bytes");
            }
            Contract::None => {}
        }
        Ok(costs)
    }

    /// Adds the costs that the commands for Groth16 do not print.
    fn measure_groth16(&self, costs: &mut Costs) -> Result<(), CliError> {
        let keys = KeyDirectory::new(self.path("keys"));
        let (verifier, manifest) = keys.load_verifier(None)?;
        let proof = self.path("proof.json");
        let public = self.path("public.json");
        let proof = json::read_proof(&paths::read(&proof)?).map_err(CliError::file(&proof))?;
        let public = json::read_public(&paths::read(&public)?).map_err(CliError::file(&public))?;

        if self.system.snarkjs.is_none() {
            costs.verifying_ms = median(self.repeat(|| {
                let began = Instant::now();
                verifier.verify(&public, &proof)?;
                Ok(began.elapsed().as_secs_f64() * 1e3)
            })?);
        }

        costs.proof_bytes = Some(size_of_val(&solidity::proof_words(&proof)) as f64);
        let zkey = paths::map(&keys.zkey_path(&manifest.statement))?;
        costs.proving_key_bytes = Some(zkey.len() as f64);
        // Uncompressed points: alpha and one for each input in G1; beta, gamma and delta in G2.
        let g1_points = 1 + verifier.key().ic.len();
        costs.verifying_key_bytes = Some((g1_points * G1_BYTES + 3 * G2_BYTES) as f64);

        let (gas, bytes) = crate::demo::call_verifier(verifier.key(), &proof, &public)?;
        costs.gas = Some(gas as f64);
        costs.contract_bytes = Some(bytes as f64);
        Ok(())
    }

    /// Writes `changed.json`: the public inputs with another last digit.
    fn change_public_input(&self) -> Result<(), CliError> {
        let mut text = paths::read(&self.path("public.json"))?;
        if let Some(digit) = text.iter_mut().rfind(|byte| byte.is_ascii_digit()) {
            // Swaps 0 with 1, 2 with 3, and so on, so the byte stays a digit.
            *digit ^= 1;
        }
        paths::write(&self.path("changed.json"), &text)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn failure(&self, problem: impl Display) -> CliError {
        CliError::Compare {
            system: self.system.name.clone(),
            problem: format!("{problem}"),
        }
    }

    fn repeat<T>(&self, work: impl Fn() -> Result<T, CliError>) -> Result<Vec<T>, CliError> {
        let began = Instant::now();
        let runs = (0..self.runs).take_while(|run| *run == 0 || began.elapsed() < REPEAT_FOR);
        runs.map(|_| work()).collect()
    }

    fn succeed(&self, arguments: &str) -> Result<Run, CliError> {
        let run = self.run(arguments)?;
        let reason = run.result["reason"].as_str().unwrap_or(run.errors.trim());
        if run.success {
            Ok(run)
        } else {
            Err(self.failure(format!("`{arguments}` failed: {reason}")))
        }
    }

    fn run(&self, arguments: &str) -> Result<Run, CliError> {
        self.start_and_wait(arguments)
            .map_err(CliError::io("run", &self.system.program))
    }

    fn program_for(&self, arguments: &str) -> Command {
        match &self.system.snarkjs {
            // snarkjs cannot create a key without a ceremony.
            Some(snarkjs) if !arguments.starts_with("setup") => {
                let mut node = Command::new("node");
                node.arg(circom::SCRIPT).arg(snarkjs);
                node
            }
            _ => Command::new(&self.system.program),
        }
    }

    fn start_and_wait(&self, arguments: &str) -> io::Result<Run> {
        let result = self.path("result");
        let errors = self.path("errors");

        let began = Instant::now();
        let processor_before = children_processor_ms();
        let mut child = self
            .program_for(arguments)
            .args(arguments.split_whitespace())
            .arg("--json")
            .current_dir(self.directory.path())
            .env("XDG_CACHE_HOME", self.path("cache"))
            .stdout(File::create(&result)?)
            .stderr(File::create(&errors)?)
            .spawn()?;

        let mut memory_bytes = None;
        // Poll instead of waiting: the peak memory can be read only while the process runs.
        let status = loop {
            thread::sleep(POLL);
            if let Some(status) = child.try_wait()? {
                break status;
            }
            memory_bytes = peak_memory_bytes(child.id()).or(memory_bytes);
        };

        let processor = children_processor_ms().zip(processor_before);
        Ok(Run {
            result: serde_json::from_slice(&fs::read(result)?).unwrap_or_default(),
            errors: fs::read_to_string(errors)?,
            success: status.success(),
            elapsed_ms: began.elapsed().as_secs_f64() * 1e3,
            processor_ms: processor.map(|(after, before)| after - before),
            memory_bytes,
        })
    }
}

fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len().saturating_sub(1) / 2).copied()
}

fn peak_memory_bytes(process: u32) -> Option<f64> {
    let status = Status::from_file(format!("/proc/{process}/status")).ok()?;
    Some(status.vmhwm? as f64 * 1024.0)
}

/// Returns the CPU time of all child processes that have ended. Linux counts it in units of 10 ms.
fn children_processor_ms() -> Option<f64> {
    let stat = Stat::from_file("/proc/self/stat").ok()?;
    Some((stat.cutime + stat.cstime) as f64 * 10.0)
}

/// Returns the name of the processor and the number of its cores.
pub(super) fn machine() -> String {
    let processors = CpuInfo::from_file("/proc/cpuinfo").ok();
    let name = processors.as_ref().and_then(|all| all.model_name(0));
    let name = name.unwrap_or(std::env::consts::ARCH);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    format!("{name}, cores: {cores}")
}
