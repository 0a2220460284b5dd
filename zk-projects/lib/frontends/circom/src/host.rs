//! The functions that a witness generator may call: they stop it, or receive its messages.
//!
//! The program's memory limit does not cover the messages, so they have limits of their own.
//! Messages are shown on a terminal, so control characters are removed.

use wasmi::errors::{HostError, LinkerError};
use wasmi::{Caller, Extern, Linker, Memory, Module, StoreLimits, WasmParams, WasmResults};

use super::{Exception, Log, WORDS, number_from_words};

/// Largest size in bytes of all error messages together, and of one line of the log.
const MAX_BYTES: usize = 1000;
/// Largest number of lines that one run writes to the log.
const MAX_LINES: usize = 100_000;
/// circom's exception number for a constraint or an assertion that does not hold.
const ASSERTION_FAILED: i32 = 4;
/// circom's exception number for a stack that cannot grow.
pub(super) const OUT_OF_MEMORY: i32 = 5;

/// The exception that the witness generator threw, passed through the interpreter.
#[derive(Debug)]
pub(super) struct Thrown(pub(super) Exception);

impl std::fmt::Display for Thrown {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(out)
    }
}

impl HostError for Thrown {}

/// The state of one run outside of the witness generator.
#[derive(Default)]
pub(super) struct Host {
    pub(super) limits: StoreLimits,
    /// Whether the run has a limit of steps.
    pub(super) counts_steps: bool,
    /// The generator's memory, once it has started.
    pub(super) memory: Option<Memory>,
    /// The error messages, one for each line.
    pub(super) message: String,
    log: Option<Log>,
    /// The unfinished line of the log.
    line: String,
    /// Number of finished lines.
    lines: usize,
    /// True while the host calls back into the witness generator.
    is_calling: bool,
}

impl Host {
    pub(super) fn new(limits: StoreLimits, log: Option<Log>) -> Self {
        Self {
            limits,
            log,
            ..Self::default()
        }
    }

    /// Adds an argument of `log()` to the line.
    fn add_to_line(&mut self, text: &str) {
        if !self.line.is_empty() {
            append(&mut self.line, " ");
        }
        append(&mut self.line, &printable(text));
    }

    fn end_line(&mut self) {
        let Some(log) = self.log else { return };
        log(&std::mem::take(&mut self.line));
        self.lines += 1;
        if self.lines == MAX_LINES {
            log(&format!("the log is cut after {MAX_LINES} lines"));
            self.log = None;
        }
    }
}

/// Defines the functions that the programs of all releases import.
pub(super) fn linker(module: &Module) -> Result<Linker<Host>, LinkerError> {
    // Before circom 2.0.7, `log()` has no strings, and each number is a line of its own.
    let has_strings = module
        .imports()
        .any(|import| import.name() == "writeBufferMessage");

    let mut linker = Linker::new(module.engine());
    linker.func_wrap("runtime", "exceptionHandler", throw)?;
    linker.func_wrap(
        "runtime",
        "printErrorMessage",
        |mut caller: Caller<'_, Host>| keep_message(&mut caller),
    )?;
    linker.func_wrap("runtime", "writeBufferMessage", log_string)?;
    linker.func_wrap(
        "runtime",
        "showSharedRWMemory",
        move |caller: Caller<'_, Host>| log_number(caller, has_strings),
    )?;
    // Programs of circom 2.2.0 import this function, but never call it.
    linker.func_wrap("runtime", "printDebug", |_: i32| {})?;
    Ok(linker)
}

fn throw(mut caller: Caller<'_, Host>, code: i32) -> Result<(), wasmi::Error> {
    // Before circom 2.0.7, a program does not print the message of a failed assertion.
    if code == ASSERTION_FAILED && caller.data().message.is_empty() {
        keep_message(&mut caller)?;
    }
    Err(wasmi::Error::host(Thrown(match code {
        ASSERTION_FAILED => Exception::AssertionFailed,
        code => Exception::Other(code),
    })))
}

fn keep_message(caller: &mut Caller<'_, Host>) -> Result<(), wasmi::Error> {
    if caller.data().message.len() < MAX_BYTES {
        let line = printable(&read_message(caller)?) + "\n";
        append(&mut caller.data_mut().message, &line);
    }
    Ok(())
}

fn log_string(mut caller: Caller<'_, Host>) -> Result<(), wasmi::Error> {
    if caller.data().log.is_some() {
        match read_message(&mut caller)?.as_str() {
            "\n" => caller.data_mut().end_line(),
            text => caller.data_mut().add_to_line(text),
        }
    }
    Ok(())
}

fn log_number(mut caller: Caller<'_, Host>, has_strings: bool) -> Result<(), wasmi::Error> {
    if caller.data().log.is_none() {
        return Ok(());
    }

    let mut words = [0; WORDS];
    for (index, word) in (0_u32..).zip(&mut words) {
        *word = call(&mut caller, "readSharedRWMemory", index)?;
    }

    let host = caller.data_mut();
    host.add_to_line(&number_from_words(words).to_string());
    if !has_strings {
        host.end_line();
    }
    Ok(())
}

/// Reads a message from the witness generator, byte by byte up to a zero.
fn read_message(caller: &mut Caller<'_, Host>) -> Result<String, wasmi::Error> {
    let mut bytes = Vec::new();
    while bytes.len() < MAX_BYTES {
        match u8::try_from(call::<_, u32>(caller, "getMessageChar", ())?) {
            Ok(0) | Err(_) => break,
            Ok(byte) => bytes.push(byte),
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Calls back into the witness generator.
fn call<Params: WasmParams, Results: WasmResults>(
    caller: &mut Caller<'_, Host>,
    name: &str,
    params: Params,
) -> Result<Results, wasmi::Error> {
    // A program that calls the host from this function could overflow the host's stack.
    if std::mem::replace(&mut caller.data_mut().is_calling, true) {
        return Err(wasmi::Error::new("it sent a message within a message"));
    }

    let Some(Extern::Func(function)) = caller.get_export(name) else {
        return Err(wasmi::Error::new(format!("it has no function {name}")));
    };
    let results = function.typed(&*caller)?.call(&mut *caller, params);
    caller.data_mut().is_calling = false;
    results
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, "")
}

/// Appends as much of `text` as fits into [`MAX_BYTES`].
fn append(to: &mut String, text: &str) {
    to.push_str(&text[..text.floor_char_boundary(MAX_BYTES - to.len())]);
}
