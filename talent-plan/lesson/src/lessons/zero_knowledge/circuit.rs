//! Runs the learner's circuit.
//!
//! A *witness generator* reads one input in each line. It answers `{"refused": "why"}`, or it
//! writes `witness.wtns` and answers `{"accepted": true}`. For Circom, this program is
//! `witness.cjs`. A circuit in Rust is such a program itself, and first writes the files
//! `circuit.r1cs` and `circuit.sym`, as Circom does.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use constraints::{Element, System};
use serde::Deserialize;
use serde_json::json;

use super::statement::{Code, Example};
use crate::{JsonLines, Program, StageResult, Stop, Trial, quote};

const INPUT: &str = "input.json";
const WITNESS: &str = "witness.wtns";
pub(super) const FORGED: &str = "forged.wtns";

/// One value for each wire.
pub(super) type Witness = Vec<Element>;

/// The constraints of a circuit, and its running witness generator.
pub(super) struct Circuit {
    pub(super) system: System,
    /// The wires of the inputs and outputs, by names such as `bits[0]`.
    pub(super) wires: BTreeMap<String, usize>,
    r1cs: PathBuf,
    is_circom: bool,
    program: Program,
    process: JsonLines,
    directory: PathBuf,
}

#[derive(Deserialize)]
struct Answer {
    refused: Option<String>,
}

impl Circuit {
    /// Opens the learner's circuit: a `.r1cs` file of Circom, or a witness generator.
    pub(super) fn open(trial: &Trial) -> StageResult<Self> {
        let directory = trial.directory.clone();
        let mut r1cs = PathBuf::from(trial.program.command().get_program());
        let is_circom = r1cs
            .extension()
            .is_some_and(|extension| extension == "r1cs");
        let program = if is_circom {
            circom_program(&r1cs, &directory)?
        } else {
            r1cs = directory.join("circuit.r1cs");
            trial.program.clone()
        };

        let trial = Trial {
            program,
            directory,
            seeds: None,
        };
        let mut process = JsonLines::start(&trial, "inputs")?;
        // The files exist after the first answer.
        process.ask::<Answer>(&json!({}))?;

        let system = System::read(&read(&r1cs)?).ok_or_else(|| damaged(&r1cs))?;
        let mut wires = BTreeMap::new();
        // Each line is `label,wire,template,name`.
        for line in String::from_utf8_lossy(&read(&r1cs.with_extension("sym"))?).lines() {
            if let [_, wire, _, name] = line.split(',').collect::<Vec<_>>()[..]
                && let Ok(wire) = wire.parse()
                && let Some(name) = name.strip_prefix("main.")
                && wire < system.private.end
            {
                wires.insert(name.to_owned(), wire);
            }
        }

        Ok(Self {
            system,
            wires,
            r1cs,
            is_circom,
            program: trial.program,
            process,
            directory: trial.directory,
        })
    }

    /// Returns a witness that satisfies the constraints, or the reason why the circuit refuses the
    /// example.
    pub(super) fn run(&mut self, example: &Example) -> StageResult<Result<Witness, String>> {
        if let Some(reason) = self.process.ask::<Answer>(&example.to_json())?.refused {
            return Ok(Err(reason));
        }

        let path = self.directory.join(WITNESS);
        let witness = constraints::read_witness(&read(&path)?);
        let witness = witness.filter(|witness| self.system.accepts(witness));
        Ok(Ok(witness.ok_or_else(|| damaged(&path))?))
    }

    /// Returns the part of our solution in the learner's language.
    pub(super) fn solution(&self, code: Code) -> (&'static str, &'static str) {
        if self.is_circom {
            code.circom
        } else {
            code.rust
        }
    }

    /// Returns a shell command that lists the inputs, with the public ones first.
    pub(super) fn list_command(&self) -> String {
        let sym = quote(&self.r1cs.with_extension("sym").to_string_lossy());
        format!("head -n {} {sym} | cut -d, -f4", self.wires.len())
    }

    /// Saves an example. Returns shell commands that show it, and give it to the witness generator.
    pub(super) fn save_input(&self, example: &Example) -> StageResult<Vec<String>> {
        let line = format!("{}\n", example.to_json());
        fs::write(self.directory.join(INPUT), line)?;
        let run = format!("{} < {INPUT}", self.program);
        Ok(vec![format!("cat {INPUT}"), run])
    }

    /// Saves a forged witness. Returns shell commands that turn it into a valid proof, if
    /// `zk-prove` is installed. The circuit must have accepted an example before.
    pub(super) fn save_forgery(&self, witness: &[Element]) -> StageResult<Vec<String>> {
        let path = self.directory.join(WITNESS);
        let file = constraints::replace_witness(&read(&path)?, witness);
        let file = file.ok_or_else(|| damaged(&path))?;
        fs::write(self.directory.join(FORGED), file)?;

        let search_path = std::env::var_os("PATH").unwrap_or_default();
        if !std::env::split_paths(&search_path)
            .any(|directory| directory.join("zk-prove").is_file())
        {
            return Ok(Vec::new());
        }
        let key = Path::new("keys").join(self.r1cs.file_name().unwrap_or_default());
        let key = quote(&key.with_extension("zkey").to_string_lossy());
        Ok(vec![
            format!("zk-prove setup {}", quote(&self.r1cs.to_string_lossy())),
            format!("zk-prove groth16 prove {key} {FORGED}"),
            "zk-prove groth16 verify keys public.json proof.json".to_owned(),
        ])
    }
}

/// Writes `witness.cjs` to `directory`, and returns the witness generator for the file `r1cs`.
fn circom_program(r1cs: &Path, directory: &Path) -> StageResult<Program> {
    let name = r1cs.file_stem().unwrap_or_default().to_string_lossy();
    let wasm = r1cs.with_file_name(format!("{name}_js/{name}.wasm"));
    read(&wasm)?;
    fs::write(directory.join("witness.cjs"), include_str!("witness.cjs"))?;
    let program = Program::new(&["node", "witness.cjs", &wasm.to_string_lossy()], directory);
    Ok(program.expect("there are words").marked(directory))
}

fn read(path: &Path) -> StageResult<Vec<u8>> {
    fs::read(path).map_err(|error| {
        Stop::CannotTest(format!(
            "cannot read {}: {error}; use `build` and `program` of the starter's lesson.toml",
            path.display()
        ))
    })
}

fn damaged(path: &Path) -> Stop {
    Stop::CannotTest(format!(
        "{} is damaged, or belongs to another circuit; delete the directory `target`, and try again",
        path.display()
    ))
}
