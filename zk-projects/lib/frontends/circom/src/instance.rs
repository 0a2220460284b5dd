//! One run of a witness program: its instance, the functions that it may call, and the numbers in
//! its shared memory.

use ark_bn254::Fr;
use ark_ff::{BigInt, PrimeField};
use wasmi::errors::{ErrorKind, HostError, InstantiationError, LinkerError};
use wasmi::{
    Caller, Extern, Instance, Linker, Module, Store, StoreLimits, StoreLimitsBuilder, WasmParams,
    WasmResults,
};
use zeroize::Zeroize;

use super::{CircomError, Exception, Limits, WORDS, failed, native, number_of};

/// Largest total number of characters that are kept from the messages of a witness program.
const MAX_CHARACTERS: usize = 1000;
/// Largest size of a witness program's table of functions. circom needs one element for each
/// template.
const MAX_TABLE_ELEMENTS: usize = 1 << 20;
/// circom's exception number for a constraint or an assertion that does not hold.
const ASSERTION_FAILED: i32 = 4;

/// The exception that the witness program threw, passed through the interpreter.
#[derive(Debug)]
pub(super) struct Thrown(pub(super) Exception);

impl std::fmt::Display for Thrown {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(out)
    }
}

impl HostError for Thrown {}

struct Host {
    limits: StoreLimits,
    message: String,
}

impl Host {
    fn is_full(&self) -> bool {
        self.message.len() >= MAX_CHARACTERS
    }
}

/// A running witness program.
pub(super) struct Run {
    store: Store<Host>,
    instance: Instance,
    limits: Limits,
}

impl Run {
    /// Starts the witness program `module` with new memory and with the given limits.
    pub(super) fn start(module: &Module, limits: Limits) -> Result<Self, CircomError> {
        let host = Host {
            limits: StoreLimitsBuilder::new()
                .memory_size(limits.memory_bytes)
                .memories(1)
                .table_elements(MAX_TABLE_ELEMENTS)
                .instances(1)
                .build(),
            message: String::new(),
        };
        let mut store = Store::new(module.engine(), host);
        store.limiter(|host| &mut host.limits);
        store.set_fuel(limits.steps).map_err(CircomError::Program)?;
        let linker = linker(module).map_err(|error| CircomError::Program(error.into()))?;
        let instance = linker.instantiate_and_start(&mut store, module);
        let instance = instance.map_err(|error| match error.kind() {
            ErrorKind::Instantiation(InstantiationError::FailedToInstantiateMemory(_)) => {
                CircomError::TooLarge(limits.memory_bytes)
            }
            _ => CircomError::Program(error),
        })?;
        native::install(&mut store, instance).map_err(CircomError::Program)?;
        Ok(Self {
            store,
            instance,
            limits,
        })
    }

    /// Calls the function `name` of the witness program.
    pub(super) fn call<Params: WasmParams, Results: WasmResults>(
        &mut self,
        name: &str,
        params: Params,
    ) -> Result<Results, CircomError> {
        let function = self
            .instance
            .get_typed_func::<Params, Results>(&self.store, name)
            .map_err(CircomError::Program)?;
        function
            .call(&mut self.store, params)
            .map_err(|error| failed(error, self.limits, &self.store.data().message))
    }

    /// Returns the number in the witness program's shared memory, through which circom passes field
    /// elements.
    pub(super) fn shared_number(&mut self) -> Result<BigInt<4>, CircomError> {
        let mut words = [0; WORDS];
        for (index, word) in (0_i32..).zip(&mut words) {
            let read: i32 = self.call("readSharedRWMemory", (index,))?;
            *word = read.cast_unsigned();
        }
        Ok(number_of(words))
    }

    /// Writes a number to the witness program's shared memory, through which circom passes field
    /// elements.
    pub(super) fn set_shared_number(&mut self, number: Fr) -> Result<(), CircomError> {
        let limbs = number.into_bigint().0;
        let words = limbs
            .iter()
            .flat_map(|limb| [*limb as u32, (limb >> 32) as u32]);
        for (index, word) in (0_i32..).zip(words) {
            self.call::<_, ()>("writeSharedRWMemory", (index, word.cast_signed()))?;
        }
        Ok(())
    }

    /// Appends the values of the first `count` wires to `wires`.
    pub(super) fn read_wires(
        &mut self,
        count: u32,
        wires: &mut Vec<Fr>,
    ) -> Result<(), CircomError> {
        let shared: u32 = self.call("getSharedRWMemoryStart", ())?;
        let get = self
            .instance
            .get_typed_func::<u32, ()>(&self.store, "getWitness");
        let get = get.map_err(CircomError::Program)?;
        for wire in 0..count {
            get.call(&mut self.store, wire)
                .map_err(|error| failed(error, self.limits, ""))?;
            let number = native::read(self.memory(), shared).and_then(Fr::from_bigint);
            wires.push(number.ok_or(CircomError::Field)?);
        }
        Ok(())
    }

    /// Returns the witness program's memory, which is empty if the program does not export it.
    pub(super) fn memory(&mut self) -> &mut [u8] {
        match self.instance.get_memory(&self.store, "memory") {
            Some(memory) => memory.data_mut(&mut self.store),
            None => &mut [],
        }
    }

    /// Wipes the witness program's memory, which can contain secrets.
    pub(super) fn wipe(mut self) {
        self.memory().zeroize();
    }
}

/// Defines the functions that the witness program may call: one stops it with an exception, and one
/// reports an error message. The functions for log messages do nothing.
fn linker(module: &Module) -> Result<Linker<Host>, LinkerError> {
    let mut linker = Linker::new(module.engine());
    linker.func_wrap("runtime", "exceptionHandler", |code: i32| {
        let exception = match code {
            ASSERTION_FAILED => Exception::AssertionFailed,
            code => Exception::Other(code),
        };
        Err::<(), _>(wasmi::Error::host(Thrown(exception)))
    })?;
    linker.func_wrap("runtime", "printErrorMessage", keep_message)?;
    linker.func_wrap("runtime", "writeBufferMessage", || {})?;
    linker.func_wrap("runtime", "showSharedRWMemory", || {})?;
    Ok(linker)
}

/// Receives an error message from the witness program, character by character up to a zero.
///
/// The witness program can send any number of messages, and its memory limit does not cover the
/// messages. Therefore the total length of all messages has its own limit. Messages are shown on a
/// terminal, so that only printable characters are kept.
fn keep_message(mut caller: Caller<'_, Host>) -> Result<(), wasmi::Error> {
    let Some(Extern::Func(next)) = caller.get_export("getMessageChar") else {
        return Ok(());
    };
    let next = next.typed::<(), i32>(&caller)?;
    for _ in 0..MAX_CHARACTERS {
        if caller.data().is_full() {
            return Ok(());
        }
        let character = next.call(&mut caller, ())?;
        let Some(character) = u8::try_from(character).ok().filter(|c| *c != 0) else {
            break;
        };
        if matches!(character, b' '..=b'~') {
            caller.data_mut().message.push(char::from(character));
        }
    }
    if !caller.data().is_full() {
        caller.data_mut().message.push('\n');
    }
    Ok(())
}
