//! Reads the arguments of a command, and says what kind of call they describe.

pub mod arguments;
pub(crate) mod options;
pub(crate) mod subcommand;
pub(crate) mod syntax;

/// A call that waits for one of its keys if its reply is null. Its function never waits: the
/// connection executes it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Blocking {
    /// Maximum time to wait, in milliseconds; `None` for ever.
    pub timeout_ms: Option<u64>,
}

/// The effect of a command on the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandKind {
    /// The command only reads data.
    Read,
    /// The command may write data.
    Write,
    /// The command runs or stores a script, and may write data; [`crate::Scripts`] executes it.
    Script,
    /// The command concerns only the connection; the server executes it.
    Connection,
}
