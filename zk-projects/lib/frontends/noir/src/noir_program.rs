//! A Noir program with its R1CS.

use std::collections::BTreeMap;

use acir::FieldElement;
use acir::circuit::opcodes::MemOpKind;
use acir::native_types::Witness;
use ark_bn254::Fr;
use proof::statement::Range;
use serde::Serialize;
use zeroize::Zeroizing;
use zk_program::{Circuit, ManifestInput, WitnessError};

use crate::Opcode;
use crate::abi::{Element, Parameter, Role};
use crate::artifact::Artifact;
use crate::error::NoirError;
use crate::machine::{Failure, Machine, Run, Stop};
use crate::source::{MAIN, OpcodeId};
use crate::translate::translate;

/// The first bytes of a witness file, which is compressed with gzip. No TOML or JSON document
/// begins with them.
const GZIP: &[u8] = &[0x1f, 0x8b];

/// A compiled Noir program and its translation to R1CS.
///
/// The public inputs are the public parameters and then the returned value, in the same order as
/// for Noir's own verifiers.
pub struct NoirProgram {
    pub(crate) artifact: Artifact,
    pub(crate) elements: Vec<Element>,
    circuit: Circuit,
    /// The opcodes in the order of their constraints, each with the number of constraints up to
    /// its end.
    origins: Vec<(OpcodeId, usize)>,
    /// The calls of unconstrained functions.
    pub(crate) hints: Vec<OpcodeId>,
}

/// A run of a program that satisfies its constraints. It contains the private inputs.
pub struct Execution {
    pub(crate) run: Run,
    wires: Zeroizing<Vec<Fr>>,
    public: usize,
}

impl Execution {
    /// Returns the values of all wires of the R1CS. The first wire is the constant 1.
    #[must_use]
    pub fn wires(&self) -> &[Fr] {
        &self.wires
    }

    /// Returns the values of the public inputs, in the order of their names in
    /// [`NoirProgram::circuit`].
    #[must_use]
    pub fn public_inputs(&self) -> &[Fr] {
        &self.wires[1..=self.public]
    }
}

/// The cost of a group of opcodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Cost {
    /// The kind of the opcodes, or their source line.
    pub name: String,
    /// Number of opcodes. The opcodes of a function with `#[fold]` count once for each call.
    pub opcodes: usize,
    /// Number of constraints.
    pub constraints: usize,
}

impl NoirProgram {
    /// Reads and translates the file `target/NAME.json` of the compiler. Does not run any code of
    /// the program. The manifest of a key records `name`.
    ///
    /// # Errors
    ///
    /// If the file is not a valid artifact of a supported compiler, if an opcode has no
    /// translation, or if the program is too large.
    pub fn from_artifact(name: &str, json: &[u8]) -> Result<Self, NoirError> {
        let artifact = Artifact::parse(json)?;
        let elements = artifact.abi.elements();
        let public = witnesses(&elements, &[Role::Public, Role::Returned]);
        let translation = translate(&artifact.program, &artifact.sources, &public, None)?;

        let input = |witness: &Witness| ManifestInput {
            name: elements[witness.as_usize()].name.clone(),
            // The constraints enforce the ranges of integers.
            range: Range::Field,
        };
        Ok(Self {
            circuit: Circuit {
                name: name.to_owned(),
                public_inputs: public.iter().map(input).collect(),
                r1cs: translation.r1cs,
            },
            artifact,
            elements,
            origins: translation.origins,
            hints: translation.hints.iter().map(|(place, _)| *place).collect(),
        })
    }

    /// Returns the version of the compiler, such as `1.0.0-beta.26`.
    #[must_use]
    pub fn noir_version(&self) -> &str {
        &self.artifact.version
    }

    /// Returns the constraints, and a name for each public input, such as `root`, `table[2]` or
    /// `return.fee`.
    #[must_use]
    pub fn circuit(&self) -> &Circuit {
        &self.circuit
    }

    /// Returns the parameters of `main`, and then its returned value.
    #[must_use]
    pub fn parameters(&self) -> Vec<Parameter> {
        self.artifact.abi.parameters()
    }

    /// Returns the cost of each kind of opcode, from the highest.
    #[must_use]
    pub fn costs_by_opcode(&self) -> Vec<Cost> {
        self.costs(|place| Some(kind(self.opcode(place)).to_owned()))
    }

    /// Returns the cost of each source line, from the highest. Omits the opcodes without a line,
    /// such as the range checks of parameters.
    #[must_use]
    pub fn costs_by_line(&self) -> Vec<Cost> {
        self.costs(|place| self.artifact.sources.line(place))
    }

    fn costs(&self, group: impl Fn(OpcodeId) -> Option<String>) -> Vec<Cost> {
        let mut groups: BTreeMap<String, (usize, usize)> = BTreeMap::new();
        let mut start = 0;
        for (place, end) in &self.origins {
            if let Some(name) = group(*place) {
                let (opcodes, constraints) = groups.entry(name).or_default();
                *opcodes += 1;
                *constraints += end - start;
            }
            start = *end;
        }

        let cost = |(name, (opcodes, constraints))| Cost {
            name,
            opcodes,
            constraints,
        };
        let mut costs: Vec<_> = groups.into_iter().map(cost).collect();
        costs.sort_by_key(|cost| std::cmp::Reverse(cost.constraints));
        costs
    }

    /// Runs the program. `inputs` is the content of `Prover.toml`, a JSON object with the same
    /// keys, or the witness file `target/NAME.gz` of `nargo execute`. A witness file is only
    /// checked.
    ///
    /// # Errors
    ///
    /// If the inputs do not fit the parameters, if an assertion fails, if the program asks an
    /// oracle, or if a witness file is damaged.
    pub fn execute(&self, inputs: &[u8]) -> Result<Execution, NoirError> {
        if inputs.starts_with(GZIP) {
            return self.read_witness(inputs);
        }

        let values = self.artifact.abi.encode(inputs)?;
        let values = values.into_iter().map(FieldElement::from_repr);
        let given = self.elements.iter().zip(values);
        let (expected, inputs): (Vec<_>, Vec<_>) =
            given.partition(|(e, _)| e.role == Role::Returned);
        let inputs: BTreeMap<_, _> = inputs
            .iter()
            .map(|(e, value)| (e.witness, *value))
            .collect();

        let mut machine = Machine {
            program: &self.artifact.program,
            steps: u64::MAX,
        };
        let run = machine.run(MAIN, inputs.into(), None);
        let run = run.map_err(|stop| self.explain(stop))?;

        // The inputs may state the returned value too.
        let differs = |(e, value): &&(&Element, _)| run.values.get(&e.witness) != Some(value);
        if let Some((Element { name, .. }, _)) = expected.iter().find(differs) {
            let message =
                format!("the program computes another `{name}`: correct or remove `return`");
            return Err(NoirError::Input(message));
        }
        self.complete(run)
    }

    fn read_witness(&self, file: &[u8]) -> Result<Execution, NoirError> {
        let run = Run::read(&self.artifact.program, file)?;
        self.complete(run)
            .map_err(|error| NoirError::WitnessFile(error.to_string()))
    }

    /// Computes the wires for the values of the witnesses, and checks the constraints.
    pub(crate) fn complete(&self, run: Run) -> Result<Execution, NoirError> {
        let public = witnesses(&self.elements, &[Role::Public, Role::Returned]);
        let Artifact {
            program, sources, ..
        } = &self.artifact;
        let wires = Zeroizing::new(translate(program, sources, &public, Some(&run))?.wires);

        if let Some(constraint) = self.circuit().r1cs.first_unsatisfied(&wires) {
            let origins = &self.origins;
            let (place, _) = origins[origins.partition_point(|(_, end)| *end <= constraint)];
            return Err(NoirError::Unsatisfied {
                location: sources.location(place),
                reason: format!(
                    "the values do not satisfy the opcode `{}`",
                    kind(self.opcode(place))
                ),
            });
        }

        Ok(Execution {
            run,
            wires,
            public: public.len(),
        })
    }

    pub(crate) fn opcode(&self, place: OpcodeId) -> &Opcode {
        &self.artifact.program.functions[place.function].opcodes[place.opcode]
    }

    fn explain(&self, stop: Stop) -> NoirError {
        let Artifact { abi, sources, .. } = &self.artifact;
        match stop {
            Stop::Failure(failure) | Stop::Equation(failure, _) => {
                let Failure {
                    place,
                    selector,
                    is_out_of_bounds,
                } = failure;
                let reason = match selector.and_then(|selector| abi.message(selector)) {
                    Some(message) => format!("the program fails for these inputs: {message}"),
                    None if is_out_of_bounds => {
                        "the program fails for these inputs: index out of bounds".to_owned()
                    }
                    None => "the program fails for these inputs".to_owned(),
                };
                let location = sources.location(place);
                NoirError::Unsatisfied { location, reason }
            }
            Stop::Oracle(place, name) => {
                let location = sources.location(place);
                NoirError::Oracle { name, location }
            }
            Stop::OutOfSteps => unreachable!("no run takes 2^64 steps"),
        }
    }
}

impl zk_program::Program for NoirProgram {
    fn circuit(&self) -> Option<&Circuit> {
        Some(&self.circuit)
    }

    fn witness(&self, input: &[u8]) -> Result<Zeroizing<Vec<Fr>>, WitnessError> {
        Ok(self.execute(input)?.wires)
    }
}

/// Returns the witnesses with the first role, then those with the second role, and so on.
pub(crate) fn witnesses(elements: &[Element], roles: &[Role]) -> Vec<Witness> {
    let with_role = |role: Role| elements.iter().filter(move |e| e.role == role);
    let chosen = roles.iter().copied().flat_map(with_role);
    chosen.map(|element| element.witness).collect()
}

fn kind(opcode: &Opcode) -> &str {
    match opcode {
        Opcode::AssertZero(_) => "assert_zero",
        Opcode::BlackBoxFuncCall(call) => call.name(),
        Opcode::MemoryInit { .. } => "memory_init",
        Opcode::MemoryOp { op, .. } if op.operation == MemOpKind::Read => "memory_read",
        Opcode::MemoryOp { .. } => "memory_write",
        Opcode::BrilligCall { .. } => "brillig_call",
        Opcode::Call { .. } => "call",
    }
}
