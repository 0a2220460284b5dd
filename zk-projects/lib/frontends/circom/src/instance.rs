//! One run of a witness generator: its instance, and the numbers in its shared memory.

use ark_ff::{BigInt, BigInteger};
use curves::encoding::{SCALAR_BYTES, read_plain};
use curves::{CurveName, ScalarField};
use wasmi::errors::{ErrorKind, InstantiationError, LinkerError};
use wasmi::{Instance, Store, StoreLimitsBuilder, TypedFunc, WasmParams, WasmResults};
use zeroize::Zeroize;

use super::host::{Host, linker};
use super::patch::WireTable;
use super::{Calculator, CircomError, Limits, WORDS, native, number_from_words, run_error};

/// Largest size of a witness generator's table of functions. circom needs one element for each
/// template.
const MAX_TABLE_ELEMENTS: usize = 1 << 20;

/// A running witness generator.
pub(super) struct Run {
    store: Store<Host>,
    instance: Instance,
    limits: Limits,
}

impl Run {
    /// Starts the witness generator with new memory.
    pub(super) fn start(calculator: &Calculator) -> Result<Self, CircomError> {
        let Calculator { module, limits, .. } = calculator;
        let store_limits = StoreLimitsBuilder::new()
            .memory_size(limits.memory_bytes.unwrap_or(usize::MAX))
            .memories(1)
            .tables(1)
            .table_elements(MAX_TABLE_ELEMENTS)
            .instances(1)
            .build();
        let mut store = Store::new(module.engine(), Host::new(store_limits, calculator.log));
        store.limiter(|host| &mut host.limits);
        if let Some(steps) = limits.steps {
            store.set_fuel(steps).map_err(CircomError::Program)?;
            store.data_mut().counts_steps = true;
        }

        let unlinkable = |error: LinkerError| CircomError::Program(error.into());
        let mut linker = linker(module).map_err(unlinkable)?;
        if let Some(curve) = calculator.patched_for {
            native::define(&mut linker, curve, calculator.initializers.clone())
                .map_err(unlinkable)?;
        }

        let instance = linker.instantiate_and_start(&mut store, module);
        let instance = instance.map_err(|error| match error.kind() {
            ErrorKind::Instantiation(InstantiationError::FailedToInstantiateMemory(_)) => {
                limits.memory_error()
            }
            _ => CircomError::Program(error),
        })?;
        store.data_mut().memory = instance.get_memory(&store, "memory");

        let mut run = Self {
            store,
            instance,
            limits: *limits,
        };
        let outside = || CircomError::Damaged("its constants are outside of its memory".to_owned());
        calculator
            .constants
            .write(run.memory())
            .ok_or_else(outside)?;
        Ok(run)
    }

    /// Returns whether the witness generator has the function `name`.
    pub(super) fn exports(&self, name: &str) -> bool {
        self.instance.get_func(&self.store, name).is_some()
    }

    fn function<Params: WasmParams, Results: WasmResults>(
        &self,
        name: &str,
    ) -> Result<TypedFunc<Params, Results>, CircomError> {
        let missing = |_| wasmi::Error::new(format!("it lacks circom's function {name}"));
        let function = self.instance.get_typed_func(&self.store, name);
        function.map_err(missing).map_err(CircomError::Program)
    }

    /// Calls the function `name` of the witness generator.
    pub(super) fn call<Params: WasmParams, Results: WasmResults>(
        &mut self,
        name: &str,
        params: Params,
    ) -> Result<Results, CircomError> {
        self.function(name)?
            .call(&mut self.store, params)
            .map_err(|error| run_error(error, self.limits, &self.store.data().message))
    }

    /// Checks the generator's version, and returns the curve for which it was compiled.
    pub(super) fn curve(&mut self) -> Result<CurveName, CircomError> {
        match self.call("getVersion", ())? {
            2 => {}
            version => return Err(CircomError::Version(version)),
        }
        if self.call::<_, i32>("getFieldNumLen32", ())? != WORDS as i32 {
            return Err(CircomError::Field);
        }

        self.call::<_, ()>("getRawPrime", ())?;
        let prime = self.shared_number()?;
        CurveName::with_modulus(&prime.to_bytes_le()).ok_or(CircomError::Field)
    }

    /// Returns the number in the witness generator's shared memory, through which circom passes
    /// field elements.
    fn shared_number(&mut self) -> Result<BigInt<4>, CircomError> {
        let mut words = [0; WORDS];
        for (index, word) in (0_i32..).zip(&mut words) {
            let read: i32 = self.call("readSharedRWMemory", (index,))?;
            *word = read.cast_unsigned();
        }
        Ok(number_from_words(words))
    }

    /// Writes a number to the witness generator's shared memory, through which circom passes field
    /// elements.
    pub(super) fn set_shared_number<F: ScalarField>(
        &mut self,
        number: F,
    ) -> Result<(), CircomError> {
        let limbs = number.to_integer().0;
        let words = limbs
            .iter()
            .flat_map(|limb| [*limb as u32, (limb >> 32) as u32]);
        for (index, word) in (0_i32..).zip(words) {
            self.call::<_, ()>("writeSharedRWMemory", (index, word.cast_signed()))?;
        }
        Ok(())
    }

    /// Appends the values of the first `count` wires to `wires`.
    pub(super) fn read_wires<F: ScalarField>(
        &mut self,
        table: Option<WireTable>,
        count: u32,
        wires: &mut Vec<F>,
    ) -> Result<(), CircomError> {
        let invalid = |wire| CircomError::Damaged(format!("wire {wire} is not a field element"));
        if let Some(table) = table {
            let memory = self.memory();
            for wire in 0..count {
                wires.push(table.read(memory, wire).ok_or_else(|| invalid(wire))?);
            }
            return Ok(());
        }

        let shared: u32 = self.call("getSharedRWMemoryStart", ())?;
        let get = self.function::<u32, ()>("getWitness")?;
        for wire in 0..count {
            get.call(&mut self.store, wire)
                .map_err(|error| run_error(error, self.limits, ""))?;
            let bytes = self.memory().get(shared as usize..);
            let number = bytes.and_then(|bytes| read_plain(bytes.get(..SCALAR_BYTES)?).ok());
            wires.push(number.ok_or_else(|| invalid(wire))?);
        }
        Ok(())
    }

    /// Returns the witness generator's memory, which is empty if the program does not export it.
    pub(super) fn memory(&mut self) -> &mut [u8] {
        match self.store.data().memory {
            Some(memory) => memory.data_mut(&mut self.store),
            None => &mut [],
        }
    }

    /// Wipes the witness generator's memory, which can contain secrets.
    pub(super) fn wipe(mut self) {
        self.memory().zeroize();
    }
}
