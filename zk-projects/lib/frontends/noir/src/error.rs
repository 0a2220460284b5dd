//! The errors of this crate, and a guard against panics in Noir's libraries.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

/// An error about an artifact, an input or a witness file. No message contains the value of an
/// input.
///
/// A `location` is a source line such as `src/main.nr:7`, or the number of an opcode if the
/// artifact has no debug symbols.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoirError {
    /// The file is not an artifact of a Noir program.
    #[error(
        "not a compiled Noir program ({0}): pass the file target/NAME.json that `nargo compile` writes"
    )]
    NotAnArtifact(String),
    /// A compiler with another format or other semantics wrote the artifact.
    #[error(
        "the program was compiled by Noir {0}: compile it with a version from 1.0.0-beta.26 to 1.0.0"
    )]
    Version(String),
    /// The artifact is damaged or contradicts itself.
    #[error("the compiled program is damaged ({0}): compile it again")]
    Malformed(String),
    /// The program uses something that has no translation.
    #[error("{location}: `{name}` is not supported: {advice}")]
    Unsupported {
        /// The name of the opcode or language feature.
        name: String,
        /// The place where the program uses it.
        location: String,
        /// The reason, and what the author can do.
        advice: &'static str,
    },
    /// The translation would exceed the given number of constraints, wires or opcodes.
    #[error("the program needs more than {0} constraints: split it into smaller programs")]
    TooLarge(usize),
    /// The inputs do not have the names or types of the parameters.
    #[error("{0}")]
    Input(String),
    /// The program fails for these inputs.
    #[error("{location}: {reason}")]
    Unsatisfied {
        /// The place where the program fails.
        location: String,
        /// The message of the assertion, if it has one.
        reason: String,
    },
    /// The program needs the answer of an oracle.
    #[error(
        "{location}: the program asks the oracle `{name}`: run `nargo execute`, and pass --input target/NAME.gz"
    )]
    Oracle {
        /// The name of the oracle.
        name: String,
        /// The place of the call.
        location: String,
    },
    /// The witness file is damaged, or belongs to another program.
    #[error("not a witness file of this program ({0}): run `nargo execute` again")]
    WitnessFile(String),
}

/// Runs code of Noir's libraries, which panic on some malformed programs and values. Returns `None`
/// after a panic, and does not print the panic's message, because it can contain secret values.
pub(crate) fn without_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    // The panic hook belongs to the whole process, so it stays silent only for guarded threads.
    thread_local!(static IS_GUARDED: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_GUARDED.get() {
                previous(info);
            }
        }));
    });

    let outer = IS_GUARDED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_GUARDED.set(outer);
    result.ok()
}
