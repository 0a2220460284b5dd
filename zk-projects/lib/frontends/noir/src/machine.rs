//! Computes the values of the witnesses with Noir's VM, or reads them from a file of `nargo
//! execute`.

use acir::FieldElement;
use acir::brillig::ForeignCallResult;
use acir::native_types::{Witness, WitnessStack};
use acvm::pwg::{
    ACVM, ACVMStatus, BrilligSolverStatus, OpcodeResolutionError, ResolvedAssertionPayload,
    StepResult,
};
use bn254_blackbox_solver::Bn254BlackBoxSolver;

use crate::artifact::is_small_gzip;
use crate::error::{NoirError, without_panic};
use crate::source::{MAIN, OpcodeId};
use crate::{Opcode, Program, Values};

type Vm<'a> = ACVM<'a, FieldElement, Bn254BlackBoxSolver>;

/// A witness and its new value.
pub(crate) type Change = (Witness, FieldElement);

/// The values of the witnesses of a function, and of each function with `#[fold]` that it calls.
pub(crate) struct Run {
    pub(crate) values: Values,
    pub(crate) calls: Vec<Run>,
}

/// The reason why a run ends early.
pub(crate) enum Stop {
    /// An opcode fails.
    Failure(Failure),
    /// An equation of `main` does not hold. The number is the value of its polynomial.
    Equation(Failure, FieldElement),
    /// The program asks the oracle with this name.
    Oracle(OpcodeId, String),
    OutOfSteps,
}

pub(crate) struct Failure {
    pub(crate) place: OpcodeId,
    /// The key of the assertion's message in the ABI.
    pub(crate) selector: Option<u64>,
    pub(crate) is_out_of_bounds: bool,
}

/// Noir's VM with a limit for its work. The program must have passed the translation, which refuses
/// recursion and missing functions.
pub(crate) struct Machine<'a> {
    pub(crate) program: &'a Program,
    /// The remaining work of all runs. A step is about one instruction of an unconstrained
    /// function.
    pub(crate) steps: u64,
}

impl Machine<'_> {
    /// Runs a function. With a `forgery`, overwrites witnesses after the opcode with the given
    /// index, as a dishonest prover can.
    pub(crate) fn run(
        &mut self,
        index: usize,
        inputs: Values,
        forgery: Option<(usize, &[Change])>,
    ) -> Result<Run, Stop> {
        let program = self.program;
        let function = &program.functions[index];
        let opcodes = &function.opcodes;
        let hints = &program.unconstrained_functions;
        let mut vm = Vm::new(
            &Bn254BlackBoxSolver,
            opcodes,
            inputs,
            hints,
            &function.assert_messages,
        );

        let mut calls = Vec::new();
        self.spend(function.private_parameters.len() as u64)?;
        while let Some(opcode) = opcodes.get(vm.instruction_pointer()) {
            let place = OpcodeId {
                function: index,
                opcode: vm.instruction_pointer(),
            };
            self.spend(steps(opcode))?;

            let status = without_panic(|| self.step(&mut vm, place));
            // The first `?` is for a panic of the VM, the second for a stop within the step.
            match status.ok_or_else(|| Stop::Failure(failure(place, None)))?? {
                ACVMStatus::InProgress | ACVMStatus::Solved => {}
                ACVMStatus::Failure(error) => {
                    let failure = failure(place, Some(&error));
                    return Err(match residue(opcode, vm.witness_map()) {
                        Some(residue) if index == MAIN => Stop::Equation(failure, residue),
                        _ => Stop::Failure(failure),
                    });
                }
                ACVMStatus::RequiresForeignCall(call) => {
                    return Err(Stop::Oracle(place, call.function));
                }
                ACVMStatus::RequiresAcirCall(call) => {
                    let run = self.run(call.id.as_usize(), call.initial_witness, None)?;
                    let returned = program.functions[call.id.as_usize()].return_values.0.iter();
                    let results = returned.filter_map(|witness| run.values.get(witness));
                    vm.resolve_pending_acir_call(results.copied().collect());
                    calls.push(run);
                }
            }

            if let Some((_, changes)) = forgery.filter(|(after, _)| *after == place.opcode) {
                for (witness, value) in changes {
                    vm.overwrite_witness(*witness, *value);
                }
            }
        }

        let values = vm.finalize();
        Ok(Run { values, calls })
    }

    /// Executes one opcode. Discards the output of `print`, which can contain secrets.
    fn step(&mut self, vm: &mut Vm<'_>, place: OpcodeId) -> Result<ACVMStatus<FieldElement>, Stop> {
        let mut solver = match vm.step_into_brillig() {
            StepResult::Status(status) => return Ok(status),
            StepResult::IntoBrillig(solver) => solver,
        };
        loop {
            self.spend(1)?;
            match solver.step() {
                Ok(BrilligSolverStatus::InProgress) => {}
                Ok(BrilligSolverStatus::Finished) => {
                    return Ok(vm.finish_brillig_with_solver(solver));
                }
                Ok(BrilligSolverStatus::ForeignCallWait(call)) if call.function == "print" => {
                    solver.resolve_pending_foreign_call(ForeignCallResult::default());
                }
                Ok(BrilligSolverStatus::ForeignCallWait(call)) => {
                    return Err(Stop::Oracle(place, call.function));
                }
                Err(error) => return Ok(ACVMStatus::Failure(error)),
            }
        }
    }

    fn spend(&mut self, steps: u64) -> Result<(), Stop> {
        self.steps = self.steps.saturating_sub(steps);
        if self.steps == 0 {
            return Err(Stop::OutOfSteps);
        }
        Ok(())
    }
}

/// Returns a rough measure of the time that the VM needs for an opcode.
fn steps(opcode: &Opcode) -> u64 {
    use acir::circuit::opcodes::BlackBoxFuncCall as Call;
    match opcode {
        Opcode::BlackBoxFuncCall(Call::RANGE { .. }) => 5,
        Opcode::BlackBoxFuncCall(Call::MultiScalarMul { points, .. }) => 5000 * points.len() as u64,
        Opcode::BlackBoxFuncCall(Call::Poseidon2Permutation { .. }) => 500,
        Opcode::MemoryInit { init, .. } => init.len() as u64,
        _ => 30,
    }
}

/// Describes an error of the VM without the values that it contains.
fn failure(place: OpcodeId, error: Option<&OpcodeResolutionError<FieldElement>>) -> Failure {
    use OpcodeResolutionError::{BrilligFunctionFailed, IndexOutOfBounds, UnsatisfiedConstrain};
    let payload = match error {
        Some(UnsatisfiedConstrain { payload, .. } | BrilligFunctionFailed { payload, .. }) => {
            payload.as_ref()
        }
        _ => None,
    };

    Failure {
        place,
        selector: match payload {
            Some(ResolvedAssertionPayload::Raw(raw)) => Some(raw.selector.as_u64()),
            _ => None,
        },
        is_out_of_bounds: matches!(error, Some(IndexOutOfBounds { .. })),
    }
}

/// Returns the value of the polynomial of an `AssertZero`.
fn residue(opcode: &Opcode, values: &Values) -> Option<FieldElement> {
    let Opcode::AssertZero(expression) = opcode else {
        return None;
    };
    without_panic(|| acvm::pwg::get_value(expression, values))?.ok()
}

impl Run {
    /// Reads a witness file of `nargo execute`. The caller must check the values against the
    /// constraints.
    pub(crate) fn read(program: &Program, bytes: &[u8]) -> Result<Self, NoirError> {
        let error = |reason: &str| NoirError::WitnessFile(reason.to_owned());
        let decoded = if is_small_gzip(bytes) {
            without_panic(|| WitnessStack::deserialize(bytes))
        } else {
            None
        };
        let Some(Ok(mut stack)) = decoded else {
            return Err(error("cannot decode it"));
        };

        let run = Self::pop(program, MAIN, &mut stack).filter(|_| stack.length() == 0);
        run.ok_or_else(|| error("its functions or parameters differ"))
    }

    /// Removes the values of a call from the stack. nargo pushes them when the call returns, so
    /// `main` is the last entry.
    fn pop(
        program: &Program,
        index: usize,
        stack: &mut WitnessStack<FieldElement>,
    ) -> Option<Self> {
        let values = stack
            .pop()
            .filter(|item| item.index as usize == index)?
            .witness;

        let function = program.functions.get(index)?;
        let mut interface = function.circuit_arguments();
        interface.extend(&function.return_values.0);
        if !interface.iter().all(|witness| values.contains_key(witness)) {
            return None;
        }

        let mut calls = Vec::new();
        for opcode in function.opcodes.iter().rev() {
            if let Opcode::Call { id, .. } = opcode {
                calls.push(Self::pop(program, id.as_usize(), stack)?);
            }
        }
        calls.reverse();
        Some(Self { values, calls })
    }
}
