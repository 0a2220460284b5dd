//! `inspect` for Noir: the parameters and the costs of a program.

use std::fmt;

use noir::{Cost, NoirProgram, Parameter};
use serde::Serialize;

use crate::commands::CommandStatus;
use crate::error::CliError;
use crate::output::Output;

/// Approximate gas for a call of a verifier contract without public inputs, and for each public
/// input.
const BASE_GAS: usize = 207_000;
const INPUT_GAS: usize = 6_600;
/// Maximum number of source lines in the text.
const MAX_LINES: usize = 5;
/// If a parameter has at least this many public inputs, the text recommends packing them.
const MANY_INPUTS: usize = 16;

#[derive(Serialize)]
struct Description<'a> {
    name: &'a str,
    noir_version: &'a str,
    constraints: usize,
    public_inputs: usize,
    estimated_gas: usize,
    parameters: Vec<Parameter>,
    opcodes: Vec<Cost>,
    lines: Vec<Cost>,
}

pub(crate) fn run(program: &NoirProgram, output: Output) -> Result<CommandStatus, CliError> {
    let circuit = program.circuit();
    output.print(&Description {
        name: &circuit.name,
        noir_version: program.noir_version(),
        constraints: circuit.r1cs.constraints(),
        public_inputs: circuit.public_inputs.len(),
        estimated_gas: BASE_GAS + INPUT_GAS * circuit.public_inputs.len(),
        parameters: program.parameters(),
        opcodes: program.costs_by_opcode(),
        lines: program.costs_by_line(),
    })
}

impl fmt::Display for Description<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{} (Noir {})", self.name, self.noir_version)?;
        writeln!(out, "  constraints    {}", self.constraints)?;
        writeln!(out, "  public inputs  {}", self.public_inputs)?;
        writeln!(out, "  gas to verify  about {}\n", self.estimated_gas)?;

        for parameter in &self.parameters {
            let visibility = if parameter.public {
                "public"
            } else {
                "private"
            };
            writeln!(
                out,
                "  {visibility:<8} {}: {}",
                parameter.name, parameter.type_name
            )?;
        }

        let lines = &self.lines[..self.lines.len().min(MAX_LINES)];
        for (title, costs) in [("kind", &self.opcodes[..]), ("source line", lines)] {
            if !costs.is_empty() {
                writeln!(out, "\n  constraints  opcodes  {title}")?;
            }
            for cost in costs {
                writeln!(
                    out,
                    "  {:>11}  {:>7}  {}",
                    cost.constraints, cost.opcodes, cost.name
                )?;
            }
        }

        let is_costly =
            |parameter: &&Parameter| parameter.public && parameter.elements >= MANY_INPUTS;
        for Parameter { name, elements, .. } in self.parameters.iter().filter(is_costly) {
            let gas = elements * INPUT_GAS;
            writeln!(
                out,
                "\n`{name}` has {elements} public inputs, which cost about {gas} gas. To save gas, pack it into fewer Fields, or publish its hash."
            )?;
        }
        Ok(())
    }
}
