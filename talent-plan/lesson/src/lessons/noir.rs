//! The lesson on Noir. The first stages execute the learner's compiled program with Noir's own
//! JavaScript library. Only the audit and the contract need `zk-prove`.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    Failure, Hint, Lesson, Output, Process, Rule, Stage, StageResult, Status, Stop, Trial, quote,
    tools,
};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "noir",
    title: "Zero knowledge: Noir",
    page: "zk-noir.md",
    series: "noir",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private parameters",
            run: inputs,
        },
        Stage {
            name: "commitment",
            title: "other salaries are rejected",
            run: commitment,
        },
        Stage {
            name: "minimum",
            title: "a salary below the minimum is rejected",
            run: minimum,
        },
        Stage {
            name: "average",
            title: "the average is right for all salaries",
            run: average,
        },
        Stage {
            name: "hint",
            title: "a prover cannot forge the division",
            run: hint,
        },
        Stage {
            name: "contract",
            title: "a contract accepts only the proved values",
            run: contract,
        },
    ],
}];

const TIMEOUT: Duration = Duration::from_secs(300);

/// The private inputs, and their commitment.
#[derive(Clone, Copy)]
struct Payroll {
    salaries: [u32; 4],
    salt: u64,
    commitment: &'static str,
}

/// The lowest salary is in each place once, and the sums have each remainder modulo 4.
const PAYROLLS: [Payroll; 4] = [
    Payroll {
        salaries: [2000, 3100, 4500, 2800],
        salt: 71,
        commitment: "4756990212226021519600883233069739605057501231047020103730087004909053449502",
    },
    Payroll {
        salaries: [5200, 1900, 2601, 3300],
        salt: 72,
        commitment: "19091924273761466503352892008907785506572082758532870110516481400961982874801",
    },
    Payroll {
        salaries: [4100, 3902, 0, 7000],
        salt: 73,
        commitment: "21372768907806389172220139408808684843521604493759121153040938945754901585071",
    },
    Payroll {
        salaries: [2503, 2500, 6000, 2400],
        salt: 74,
        commitment: "3256096875037317265174789342958722641678167452659060150331049590928122077083",
    },
];
const LARGEST: Payroll = Payroll {
    salaries: [u32::MAX; 4],
    salt: 75,
    commitment: "9924842841631921794157233444622333249003977504917390859150108429813153407973",
};

impl Payroll {
    fn lowest(&self) -> u32 {
        self.salaries.into_iter().fold(u32::MAX, u32::min)
    }

    fn average(&self) -> u64 {
        self.salaries.into_iter().map(u64::from).sum::<u64>() / 4
    }

    /// Writes the program's input to `input.json`, and returns a line about it for a failure.
    fn write_input(&self, minimum: u32, directory: &Path) -> StageResult<String> {
        let Self {
            salaries,
            salt,
            commitment,
        } = self;
        let input = json!({"salaries": salaries, "salt": salt, "commitment": commitment, "minimum": minimum});

        // `zk-prove` refuses an input file that other users can read.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        writeln!(options.open(directory.join("input.json"))?, "{input}")?;
        Ok(format!("input.json: {input}"))
    }
}

/// Returns the path of the compiled program.
fn compiled_program(trial: &Trial) -> PathBuf {
    trial.program.command().get_program().into()
}

fn failure(input: Option<String>, command: String, expected: &str, got: &str, rule: &Rule) -> Stop {
    Stop::from(Failure {
        timeline: Vec::from_iter(input),
        commands: vec![command],
        expected: expected.to_owned(),
        got: got.to_owned(),
        why: rule.why.to_owned(),
        hint: rule.hint,
    })
}

fn inputs(trial: &Trial) -> StageResult {
    let file = compiled_program(trial);
    let program: Value = serde_json::from_slice(&fs::read(&file)?).map_err(std::io::Error::from)?;
    let abi = &program["abi"];

    let describe = |name: &str, parameter: &Value, kind: &Value| {
        let is_public = parameter["visibility"] == "public";
        format!(
            "{name}: {}{}",
            if is_public { "pub " } else { "" },
            type_name(kind)
        )
    };
    let mut got = Vec::new();
    for parameter in abi["parameters"].as_array().into_iter().flatten() {
        let name = parameter["name"].as_str().unwrap_or_default();
        got.push(describe(name, parameter, &parameter["type"]));
    }
    if let returned @ Value::Object(_) = &abi["return_type"] {
        got.push(describe("return", returned, &returned["abi_type"]));
    }
    got.sort();

    let expected = [
        "commitment: pub Field",
        "minimum: pub u32",
        "return: pub u32",
        "salaries: [u32; 4]",
        "salt: Field",
    ];
    if got != expected {
        let script = "JSON.stringify(require(process.argv[1]).abi)";
        let command = format!("node -p '{script}' {}", quote(&file.to_string_lossy()));
        let expected = expected.join(", ");
        return Err(failure(None, command, &expected, &got.join(", "), &INPUTS));
    }
    Ok(None)
}

/// Returns a type of the program's ABI in the syntax of Noir.
fn type_name(kind: &Value) -> String {
    match kind["kind"].as_str().unwrap_or_default() {
        "field" => "Field".to_owned(),
        "integer" if kind["sign"] == "unsigned" => format!("u{}", kind["width"]),
        "integer" => format!("i{}", kind["width"]),
        "array" => format!("[{}; {}]", type_name(&kind["type"]), kind["length"]),
        other => other.to_owned(),
    }
}

fn commitment(trial: &Trial) -> StageResult {
    let honest = PAYROLLS[0];
    Execution::run(trial, &PAYROLLS[1], 0)?.expect_success(&COMMITMENT)?;
    Execution::run(trial, &honest, 0)?.expect_success(&COMMITMENT)?;

    let mut raised = honest;
    raised.salaries[0] += 400;
    Execution::run(trial, &raised, 0)?
        .expect_failure("the first salary is not the committed one", &COMMITMENT)?;

    let salted = Payroll { salt: 0, ..honest };
    Execution::run(trial, &salted, 0)?
        .expect_failure("the salt is not the committed one", &COMMITMENT)?;
    Ok(None)
}

fn minimum(trial: &Trial) -> StageResult {
    for payroll in PAYROLLS {
        let lowest = payroll.lowest();
        Execution::run(trial, &payroll, lowest)?.expect_success(&MINIMUM)?;
        Execution::run(trial, &payroll, lowest + 1)?
            .expect_failure("one salary is below the minimum", &MINIMUM)?;
    }
    Ok(None)
}

fn average(trial: &Trial) -> StageResult {
    for payroll in PAYROLLS.into_iter().chain([LARGEST]) {
        let execution = Execution::run(trial, &payroll, 0)?;
        execution.expect_success(&AVERAGE)?;

        let expected = format!("returns {}", payroll.average());
        if execution.printed != expected {
            return Err(execution.fail(&expected, &AVERAGE));
        }
    }
    Ok(None)
}

/// One execution of the program by an honest prover, with the starter's script `execute.cjs`.
struct Execution {
    input: String,
    command: String,
    has_succeeded: bool,
    /// The returned value, or the failed assertion.
    printed: String,
}

impl Execution {
    fn run(trial: &Trial, payroll: &Payroll, minimum: u32) -> StageResult<Self> {
        let input = payroll.write_input(minimum, &trial.directory)?;
        let node = tools::find("node").ok_or_else(|| Stop::NotInstalled(tools::missing("node")))?;
        // The compiled program is in the project's directory `target`.
        let project = compiled_program(trial)
            .ancestors()
            .nth(2)
            .map(Path::to_owned);
        let script = project.unwrap_or_default().join("execute.cjs");

        let mut command = trial.program.with_environment(Command::new(node));
        command.arg(&script).arg("input.json");
        let output = Process::run(command.current_dir(&trial.directory), TIMEOUT)?;

        let printed = (output.stdout + &output.stderr).trim().to_owned();
        if !script.is_file() || !matches!(output.status, Status::Code(0 | 1)) {
            return Err(Stop::CannotTest(printed));
        }
        Ok(Self {
            input,
            command: format!("node {} input.json", quote(&script.to_string_lossy())),
            has_succeeded: output.status == Status::Code(0),
            printed,
        })
    }

    fn expect_success(&self, rule: &Rule) -> StageResult<()> {
        if !self.has_succeeded {
            return Err(self.fail("a result for this honest input", rule));
        }
        Ok(())
    }

    fn expect_failure(&self, fault: &str, rule: &Rule) -> StageResult<()> {
        if self.has_succeeded {
            return Err(self.fail(&format!("a failed assertion: {fault}"), rule));
        }
        Ok(())
    }

    fn fail(&self, expected: &str, rule: &Rule) -> Stop {
        let input = Some(self.input.clone());
        failure(input, self.command.clone(), expected, &self.printed, rule)
    }
}

fn hint(trial: &Trial) -> StageResult {
    let mut prover = Prover::new(trial)?;
    // Only a sum without a remainder shows that the remainder 4 is allowed.
    prover.write_input(&PAYROLLS[0], 0)?;
    let output = prover.run(&["audit", &prover.file.clone(), "--input", "input.json"])?;
    // The exit code 4 means undecided, which a correct solution may be.
    if !matches!(output.status, Status::Code(0 | 4)) {
        let got = output.stdout + &output.stderr;
        return Err(prover.fail("an audit that finds no forged proof", got.trim(), &HINT));
    }
    Ok(None)
}

fn contract(trial: &Trial) -> StageResult {
    let mut prover = Prover::new(trial)?;
    let payroll = PAYROLLS[0];
    let minimum = 1500;
    prover.prove(&payroll, minimum)?;

    let source = prover
        .run(&["export", "solidity", &prover.file.clone()])?
        .stdout;
    let function = source
        .lines()
        .find(|line| line.contains("function verifyUnpacked("));
    let function = function.unwrap_or_default().trim();
    if !function.contains("commitment, uint256 minimum") {
        let expected =
            "a contract with the function verifyUnpacked(proof, commitment, minimum, returned)";
        return Err(prover.fail(expected, function, &CONTRACT));
    }

    let deployment = prover.json(&["deploy"])?;
    let address = deployment["contracts"]["verifier"]
        .as_str()
        .unwrap_or_default();

    let honest = [
        payroll.commitment.to_owned(),
        minimum.to_string(),
        payroll.average().to_string(),
    ];
    for changed in [None, Some(0), Some(1), Some(2)] {
        let mut arguments = honest.clone();
        if let Some(index) = changed {
            arguments[index] = "9999".to_owned();
        }
        fs::write(
            trial.directory.join("call.json"),
            json!(arguments).to_string(),
        )?;
        let verdict = prover.json(&["verify", "--public", "call.json", "--contract", address])?;

        if verdict["accepted"] != changed.is_none() {
            let verb = if changed.is_none() {
                "accepts"
            } else {
                "refuses"
            };
            let expected = format!(
                "the contract {verb} verify(proof, {})",
                arguments.join(", ")
            );
            return Err(prover.fail(&expected, &verdict.to_string(), &CONTRACT));
        }
    }
    Ok(Some(format!("deployed for {} gas", deployment["gas"])))
}

/// Runs `zk-prove` in the directory of a trial.
struct Prover<'a> {
    trial: &'a Trial,
    zk_prove: PathBuf,
    /// The absolute path of the compiled program.
    file: String,
    /// The last input, if there is one.
    input: Option<String>,
    /// The last call, for a shell.
    command: String,
}

impl<'a> Prover<'a> {
    fn new(trial: &'a Trial) -> StageResult<Self> {
        // Prefer the zk-prove of this build to an installed one.
        let beside = tools::own_directory().join("zk-prove");
        let zk_prove = Some(beside)
            .filter(|path| path.is_file())
            .or_else(|| tools::find("zk-prove"));

        Ok(Self {
            trial,
            zk_prove: zk_prove.ok_or_else(|| Stop::NotInstalled(tools::missing("zk-prove")))?,
            file: compiled_program(trial).to_string_lossy().into_owned(),
            input: None,
            command: String::new(),
        })
    }

    /// Creates the keys, and a proof for an honest input.
    fn prove(&mut self, payroll: &Payroll, minimum: u32) -> StageResult<()> {
        self.json(&["setup", &self.file.clone()])?;
        self.write_input(payroll, minimum)?;

        let output = self.run(&["prove", &self.file.clone(), "--input", "input.json"])?;
        if output.status != Status::Code(0) {
            let expected = "a proof for this honest input";
            return Err(self.fail(expected, output.stderr.trim(), &COMMITMENT));
        }
        Ok(())
    }

    fn write_input(&mut self, payroll: &Payroll, minimum: u32) -> StageResult<()> {
        self.input = Some(payroll.write_input(minimum, &self.trial.directory)?);
        Ok(())
    }

    /// Runs a command that must print a result.
    fn json(&mut self, arguments: &[&str]) -> StageResult<Value> {
        let output = self.run(&[arguments, &["--json"]].concat())?;
        serde_json::from_str(&output.stdout).map_err(|_| self.cannot_test(&output))
    }

    /// Runs `zk-prove`. Its exit code is 1 if it refuses an input or finds a fault.
    fn run(&mut self, arguments: &[&str]) -> StageResult<Output> {
        let words = Vec::from_iter(arguments.iter().copied().map(quote));
        self.command = format!(
            "{} {}",
            quote(&self.zk_prove.to_string_lossy()),
            words.join(" ")
        );

        let mut command = self
            .trial
            .program
            .with_environment(Command::new(&self.zk_prove));
        // A node that the learner has configured must not replace the built-in chain.
        let is_setting = |name: &str| {
            name == "CHAIN" || name.starts_with("ETH_") || name.starts_with("ZK_PROVE_")
        };
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_setting(&name.to_string_lossy()))
        {
            command.env_remove(name);
        }

        let output = Process::run(
            command.args(arguments).current_dir(&self.trial.directory),
            TIMEOUT,
        )?;
        match output.status {
            _ if output.stderr.contains("without Noir") => Err(Stop::NotInstalled(
                tools::missing("zk-prove").replacen("zk-prove", "zk-prove with Noir", 1),
            )),
            Status::Code(0 | 1) => Ok(output),
            _ => Err(self.cannot_test(&output)),
        }
    }

    fn cannot_test(&self, output: &Output) -> Stop {
        let command = &self.command;
        let error = output.stderr.trim();
        Stop::CannotTest(format!("`{command}` failed: {}\n{error}", output.status))
    }

    fn fail(&self, expected: &str, got: &str, rule: &Rule) -> Stop {
        failure(
            self.input.clone(),
            self.command.clone(),
            expected,
            got,
            rule,
        )
    }
}

const INPUTS: Rule = Rule {
    why: "the verifier sees and checks only the parameters with `pub`. The prover chooses all others.",
    hint: Hint {
        question: "Which values does the verifier know, and which must stay secret?",
        idea: "Write `pub` before the type of the commitment and of the minimum, as in `minimum: pub u32`.",
        solution: ("noir/noir/src/main.nr", "fn main"),
    },
};

const COMMITMENT: Rule = Rule {
    why: "the commitment must be element 0 of poseidon2_permutation([packed, salt, 0, 0]).\n`packed` has the salaries as digits in base 2^32, and the first salary is the highest digit.",
    hint: Hint {
        question: "Which line of your program fails if the prover invents other salaries?",
        idea: "Begin with the Field 0. For each salary, multiply by 0x100000000 and add `salary as Field`. Hash the result, and compare it with the commitment in an `assert`.",
        solution: ("noir/noir/src/main.nr", "fn commit"),
    },
};

const MINIMUM: Rule = Rule {
    why: "each of the four salaries must be at least the minimum. It may be equal to it.",
    hint: Hint {
        question: "Does your loop reach each salary? What happens if a salary is exactly the minimum?",
        idea: "Write `for salary in salaries`, and assert `salary >= minimum`. The compiler unrolls the loop.",
        solution: ("noir/noir/src/main.nr", "fn main"),
    },
};

const AVERAGE: Rule = Rule {
    why: "the result is the sum divided by 4, rounded down. An integer that overflows fails an assertion,\nso an honest prover could not create a proof.",
    hint: Hint {
        question: "How many bits can the sum of four values of the type u32 have?",
        idea: "Convert each salary to u64 before you add it.",
        solution: ("noir/noir/src/main.nr", "fn average"),
    },
};

const HINT: Rule = Rule {
    why: "unconstrained code creates no constraints. A dishonest prover can replace its results\nby any values that satisfy your assertions.",
    hint: Hint {
        question: "Which two conditions define the quotient and the remainder of a division?",
        idea: "Assert that quotient * 4 + remainder is the total, and that the remainder is less than 4.",
        solution: ("noir/noir/src/main.nr", "fn average"),
    },
};

const CONTRACT: Rule = Rule {
    why: "callers pass the commitment, the minimum and the average. The contract takes the public\nparameters in the order of `main`, and then the returned value.",
    hint: Hint {
        question: "Which parameters does the function `verify` in the exported contract have?",
        idea: "Declare `commitment` before `minimum`. A contract knows only the positions of its arguments, not their names.",
        solution: ("noir/noir/src/main.nr", "fn main"),
    },
};
