//! Translates ACIR to R1CS.
//!
//! Each witness becomes a linear combination of wires. A witness that an opcode defines as a linear
//! combination needs neither a wire nor a constraint. Every other witness gets its own wire when an
//! opcode first uses it.

mod arithmetic;
mod black_box;

use std::collections::{HashMap, HashSet};

use acir::circuit::brillig::BrilligOutputs;
use acir::circuit::opcodes::{BlockId, BlockType, MemOp, MemOpKind};
use acir::native_types::{Expression, Witness};
use acir::{AcirField, FieldElement};
use ark_bn254::Fr;
use proof::r1cs::R1cs;

use crate::abi::DATA_BUS;
use crate::builder::{Builder, Sum};
use crate::constraints::bits::{self, Bits};
use crate::constraints::memory;
use crate::error::NoirError;
use crate::machine::Run;
use crate::source::{MAIN, OpcodeId, Sources};
use crate::{Function, Opcode, Program};

/// Maximum number of constraints, of wires and of opcodes. A key of this size has about 10 GB.
const MAX_SIZE: usize = 1 << 24;
/// Maximum depth of calls of functions with `#[fold]`.
const MAX_DEPTH: usize = 64;
/// Maximum number of terms in the definition of a witness. A longer definition becomes a wire,
/// because each use would repeat all terms.
const MAX_TERMS: usize = 100;

/// The result of a translation.
pub(crate) struct Translation {
    pub(crate) r1cs: R1cs,
    /// The values of the wires. They are meaningless if the translation had no [`Run`].
    pub(crate) wires: Vec<Fr>,
    /// The opcodes in the order of their constraints, each with the number of constraints up to
    /// its end.
    pub(crate) origins: Vec<(OpcodeId, usize)>,
    /// The calls of unconstrained functions, each with the wires that its results consist of.
    pub(crate) hints: Vec<(OpcodeId, Vec<u32>)>,
    /// The definitions of the witnesses of `main`.
    #[cfg(test)]
    pub(crate) witnesses: HashMap<Witness, Sum>,
}

/// Translates a program. The first wires are the witnesses `public` of `main`, and then its private
/// parameters.
pub(crate) fn translate(
    program: &Program,
    sources: &Sources,
    public: &[Witness],
    run: Option<&Run>,
) -> Result<Translation, NoirError> {
    let mut shared = Shared {
        program,
        sources,
        builder: Builder::new(),
        bits: HashMap::new(),
        origins: Vec::new(),
        hints: Vec::new(),
    };

    // A witness gets its wire at its first use, so the parameters are used first.
    let mut main = Frame::new(&mut shared, MAIN, 0, run)?;
    let private = &main.function.private_parameters;
    for witness in public.iter().chain(private) {
        main.sum(*witness);
    }
    main.translate()?;

    #[cfg(test)]
    let witnesses = main.witnesses;
    Ok(Translation {
        r1cs: R1cs {
            public_inputs: public.len() as u32,
            private_inputs: private.len() as u32,
            ..shared.builder.r1cs
        },
        wires: shared.builder.wires,
        origins: shared.origins,
        hints: shared.hints,
        #[cfg(test)]
        witnesses,
    })
}

/// Returns the witnesses to which an unconstrained function writes its results.
pub(crate) fn hint_witnesses(outputs: &[BrilligOutputs]) -> impl Iterator<Item = Witness> {
    let lists = outputs.iter().flat_map(|output| match output {
        BrilligOutputs::Simple(witness) => std::slice::from_ref(witness),
        BrilligOutputs::Array(witnesses) => witnesses,
    });
    lists.copied()
}

/// The state that all calls share.
struct Shared<'a> {
    program: &'a Program,
    sources: &'a Sources,
    builder: Builder,
    /// The sums whose range is already enforced, with their bits.
    bits: HashMap<Sum, Bits>,
    origins: Vec<(OpcodeId, usize)>,
    hints: Vec<(OpcodeId, Vec<u32>)>,
}

/// The state of one call of a function.
struct Frame<'a, 'b> {
    shared: &'b mut Shared<'a>,
    function: &'a Function,
    /// The current opcode.
    place: OpcodeId,
    depth: usize,
    run: Option<&'a Run>,
    /// Number of calls that this function has made so far.
    calls: usize,
    witnesses: HashMap<Witness, Sum>,
    blocks: HashMap<BlockId, Vec<Sum>>,
    /// The indexes that are already enforced to be less than a length.
    in_bounds: HashSet<(Sum, usize)>,
}

impl<'a, 'b> Frame<'a, 'b> {
    fn new(
        shared: &'b mut Shared<'a>,
        index: usize,
        depth: usize,
        run: Option<&'a Run>,
    ) -> Result<Self, NoirError> {
        let function = shared.program.functions.get(index);
        let function = function.filter(|_| depth <= MAX_DEPTH).ok_or_else(|| {
            NoirError::Malformed(format!("function {index} is missing or calls itself"))
        })?;

        Ok(Self {
            shared,
            function,
            place: OpcodeId {
                function: index,
                opcode: 0,
            },
            depth,
            run,
            calls: 0,
            witnesses: HashMap::new(),
            blocks: HashMap::new(),
            in_bounds: HashSet::new(),
        })
    }

    fn translate(&mut self) -> Result<(), NoirError> {
        for (index, opcode) in self.function.opcodes.iter().enumerate() {
            self.place.opcode = index;
            self.opcode(opcode)?;
            let constraints = self.shared.builder.r1cs.constraints();
            self.shared.origins.push((self.place, constraints));
            self.check_room_for(0)?;
        }

        // The results of a hint have wires only after later opcodes have used them.
        for (index, opcode) in self.function.opcodes.iter().enumerate() {
            if let Opcode::BrilligCall { outputs, .. } = opcode {
                self.place.opcode = index;
                let sums = hint_witnesses(outputs).filter_map(|w| self.witnesses.get(&w));
                let wires = sums.flat_map(Sum::wires).collect();
                self.shared.hints.push((self.place, wires));
            }
        }
        Ok(())
    }

    fn opcode(&mut self, opcode: &Opcode) -> Result<(), NoirError> {
        match opcode {
            Opcode::AssertZero(expression) => self.assert_zero(expression),
            Opcode::BlackBoxFuncCall(call) => self.black_box(call)?,
            // An unconstrained function adds no constraint: the prover chooses its results.
            Opcode::BrilligCall { id, .. } => {
                if id.as_usize() >= self.shared.program.unconstrained_functions.len() {
                    return Err(self.malformed("calls a function that does not exist"));
                }
            }
            Opcode::MemoryInit { block_type, .. } if *block_type != BlockType::Memory => {
                return Err(self.unsupported("call_data or return_data", DATA_BUS));
            }
            Opcode::MemoryInit { block_id, init, .. } => {
                let cells = init.iter().map(|witness| self.sum(*witness)).collect();
                if self.blocks.insert(*block_id, cells).is_some() {
                    return Err(self.malformed("initializes an array twice"));
                }
            }
            Opcode::MemoryOp { block_id, op } => self.access(*block_id, op)?,
            Opcode::Call {
                id,
                inputs,
                outputs,
                predicate,
            } => self.call(id.as_usize(), inputs, outputs, predicate)?,
        }
        Ok(())
    }

    fn access(&mut self, block: BlockId, access: &MemOp) -> Result<(), NoirError> {
        let cells = self.blocks.remove(&block);
        let mut cells = cells.ok_or_else(|| self.malformed("uses an array that does not exist"))?;

        let position = self.sum(access.index);
        let index = self.bits(&position, memory::index_width(cells.len()));
        if self.in_bounds.insert((position, cells.len())) {
            memory::enforce_in_bounds(self.builder(), &index, cells.len());
        }

        match access.operation {
            MemOpKind::Read => {
                let value = memory::read(self.builder(), &cells, &index);
                self.assign(access.value, value);
            }
            MemOpKind::Write => {
                let value = self.sum(access.value);
                memory::write(self.builder(), &mut cells, &index, &value);
            }
        }
        self.blocks.insert(block, cells);
        Ok(())
    }

    /// Adds the constraints of a function with `#[fold]` in the place of its call.
    fn call(
        &mut self,
        function: usize,
        inputs: &[Witness],
        outputs: &[Witness],
        predicate: &Expression<FieldElement>,
    ) -> Result<(), NoirError> {
        if !predicate.to_const().is_some_and(AcirField::is_one) {
            let advice = "remove `#[fold]` from the function that this line calls";
            return Err(self.unsupported("#[fold] under a condition", advice));
        }

        let arguments = inputs.iter().map(|witness| self.sum(*witness));
        let arguments = (0..).map(Witness).zip(arguments).collect();
        let run = self.run.and_then(|run| run.calls.get(self.calls));
        self.calls += 1;
        let mut callee = Frame::new(self.shared, function, self.depth + 1, run)?;
        callee.witnesses = arguments;
        callee.translate()?;

        let returned = callee.function.return_values.0.iter();
        let results: Vec<Sum> = returned.map(|witness| callee.sum(*witness)).collect();
        if results.len() != outputs.len() {
            return Err(self.malformed("expects another number of results"));
        }
        for (output, result) in outputs.iter().zip(results) {
            self.assign(*output, result);
        }
        Ok(())
    }

    fn builder(&mut self) -> &mut Builder {
        &mut self.shared.builder
    }

    /// Returns the definition of a witness. Adds a wire for it if it has none.
    fn sum(&mut self, witness: Witness) -> Sum {
        let sum = self.witnesses.entry(witness).or_insert_with(|| {
            let value = self.run.and_then(|run| run.values.get(&witness));
            let value = value.map_or_default(|value| value.into_repr());
            self.shared.builder.wire(value)
        });
        sum.clone()
    }

    /// Makes a witness equal to a sum: by a definition if no opcode has used the witness yet, and
    /// by a constraint otherwise.
    fn assign(&mut self, witness: Witness, sum: Sum) {
        if self.witnesses.contains_key(&witness) || sum.wires().len() > MAX_TERMS {
            let difference = self.sum(witness) - sum;
            self.builder().enforce_zero(&difference);
        } else {
            self.witnesses.insert(witness, sum);
        }
    }

    /// Enforces `sum < 2^count`, and returns `count` bits. Decomposes each sum only once.
    fn bits(&mut self, sum: &Sum, count: usize) -> Bits {
        let Shared { builder, bits, .. } = &mut *self.shared;
        let known = bits.entry(sum.clone());
        let known = known.or_insert_with(|| bits::decompose(builder, sum, count));
        if known.len() > count {
            // A sum of bits is 0 only if each bit is 0.
            builder.enforce_zero(&Sum::total(&known.split_off(count)));
        }

        let mut bits = known.clone();
        bits.resize(count, Sum::default());
        bits
    }

    /// Fails if the translation would be too large with `more` further constraints.
    fn check_room_for(&self, more: usize) -> Result<(), NoirError> {
        let Builder { r1cs, wires } = &self.shared.builder;
        let size = r1cs.constraints().max(wires.len());
        if size.max(self.shared.origins.len()).saturating_add(more) > MAX_SIZE {
            return Err(NoirError::TooLarge(MAX_SIZE));
        }
        Ok(())
    }

    fn unsupported(&self, name: &str, advice: &'static str) -> NoirError {
        NoirError::Unsupported {
            name: name.to_owned(),
            location: self.shared.sources.location(self.place),
            advice,
        }
    }

    fn malformed(&self, problem: &str) -> NoirError {
        let location = self.shared.sources.location(self.place);
        NoirError::Malformed(format!("{location} {problem}"))
    }
}
