//! The parts of a source that a copy cannot carry over.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{IsTerminal, Write};

use bytes::Bytes;
use commands::Pair;
use commands::keyspace::KEY_OVERHEAD_BYTES;
use commands::rdb::{Record, Value};
use serde::{Serialize, Serializer};

use crate::failure::Failure;

/// Number of keys or users that a report names for each kind of loss.
const EXAMPLES: usize = 5;
/// Upper bound for the bytes that a request needs for each argument besides its content.
const FRAMING_BYTES: usize = 16;
/// The same for the command's name and its short arguments, such as a score.
const COMMAND_BYTES: usize = 256;

/// A kind of data that the target does not get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Loss {
    Users,
    Functions,
    UnsupportedLibrary,
    FieldTtls,
    MemberTtls,
    EvictionProtection,
    IdempotencyKeys,
    UnknownEncoding,
    UnsupportedType,
    ModuleData,
    HighDatabase,
    TooLarge,
    LaterWrites,
    StaleReplica,
}

impl Loss {
    fn description(self) -> &'static str {
        match self {
            Self::Users => "ACL users, which you must create again with ACL SETUSER",
            Self::FieldTtls => "hashes whose fields lose their TTLs, and then never expire",
            Self::Functions => "stored functions, which an RDB file would keep",
            Self::UnsupportedLibrary => "libraries of functions that keyproof cannot load",
            Self::MemberTtls => "sets whose members lose their TTLs, and then never expire",
            Self::EvictionProtection => {
                "keys that lose the protection of BLESS, and can then be evicted"
            }
            Self::IdempotencyKeys => "streams that lose the idempotency keys of XADD IDMP",
            Self::UnknownEncoding => {
                "keys with an unknown encoding, which keep only what their type's ordinary commands show"
            }
            Self::UnsupportedType => {
                "keys of a type that keyproof lacks, such as JSON, arrays or Roaring bitmaps"
            }
            Self::ModuleData => "data of modules besides values, such as search indexes",
            Self::HighDatabase => "keys in a database above 15, which SWAPDB can move",
            Self::TooLarge => "keys whose name, value or element is too long for the target",
            Self::LaterWrites => {
                "writes that this append-only file may have after the snapshot; let Redis SAVE again, and copy the files with their times, as `cp -p` does"
            }
            Self::StaleReplica => {
                "the writes that this replica has missed, because it has lost its primary; copy from the primary"
            }
        }
    }
}

/// The key, user, module or file that a loss affects.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    /// `None` unless it is a key.
    database: Option<u64>,
    name: Bytes,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{:.100}\"", self.name.escape_ascii().to_string())?;
        match self.database {
            None | Some(0) => Ok(()),
            Some(database) => write!(f, " in database {database}"),
        }
    }
}

/// All losses of a copy.
#[derive(Debug, Default)]
pub(super) struct Losses(BTreeMap<Loss, BTreeSet<Subject>>);

impl Losses {
    pub(super) fn add_key(&mut self, loss: Loss, database: u64, name: Bytes) {
        let database = Some(database);
        self.0
            .entry(loss)
            .or_default()
            .insert(Subject { database, name });
    }

    /// Adds a user or a module.
    pub(super) fn add(&mut self, loss: Loss, name: Bytes) {
        let database = None;
        self.0
            .entry(loss)
            .or_default()
            .insert(Subject { database, name });
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (loss, subjects) in other.0 {
            self.0.entry(loss).or_default().extend(subjects);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the keys whose names are not selected.
    pub(super) fn retain_keys(&mut self, is_selected: impl Fn(&[u8]) -> bool) {
        self.0.retain(|_, subjects| {
            subjects.retain(|subject| subject.database.is_none() || is_selected(&subject.name));
            !subjects.is_empty()
        });
    }

    /// Returns true if one of the losses is about a key.
    pub(super) fn has_keys(&self) -> bool {
        self.0
            .values()
            .flatten()
            .any(|subject| subject.database.is_some())
    }

    /// Returns true for a key whose fields or members expire, so that it changes by itself.
    pub(super) fn has_expiring_elements(&self, database: u64, key: &[u8]) -> bool {
        let subject = Subject {
            database: Some(database),
            name: Bytes::copy_from_slice(key),
        };
        let kinds = [Loss::FieldTtls, Loss::MemberTtls];
        kinds
            .iter()
            .filter_map(|kind| self.0.get(kind))
            .any(|keys| keys.contains(&subject))
    }

    /// Returns the part of `record` that the target can store, and adds the rest. Returns `None` if
    /// there is no such part, or if the key has expired at `now_ms`.
    pub(super) fn extract(&mut self, record: Record, now_ms: u64) -> Option<Pair> {
        let Record {
            database: number,
            key,
            mut content,
            expires_at_ms,
        } = record;
        content.remove_expired(now_ms);
        if expires_at_ms.is_some_and(|at| at < now_ms) || content.is_void() {
            return None;
        }

        let mut add = |loss| self.add_key(loss, number, key.clone());
        let Some(database) = super::server::database(number) else {
            add(Loss::HighDatabase);
            return None;
        };
        let Some(value) = content.value else {
            add(Loss::UnsupportedType);
            return None;
        };

        let ttls = match value {
            Value::Set(_) => Loss::MemberTtls,
            _ => Loss::FieldTtls,
        };
        let attributes = content.attributes;
        for (is_lost, loss) in [
            (!content.expiries.is_empty(), ttls),
            (attributes.is_protected, Loss::EvictionProtection),
            (attributes.has_idempotency_keys, Loss::IdempotencyKeys),
            (attributes.has_module_data, Loss::ModuleData),
        ] {
            if is_lost {
                add(loss);
            }
        }

        Some(Pair {
            database,
            key,
            value,
            expires_at_ms,
        })
    }

    /// Shows the losses so far to a user at a terminal, who then need not wait for the others.
    pub(super) fn announce(&self) {
        if std::io::stderr().is_terminal() {
            command_line::print_to_stderr(format_args!(
                "The copy cannot carry over:\n{self}Looking for more in the keys; Ctrl-C stops."
            ));
        }
    }

    /// Asks a user at a terminal whether to accept the losses. Returns false if there is no
    /// terminal.
    pub(super) fn ask(&self) -> bool {
        if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return false;
        }

        let question = format!("The copy cannot carry over:\n{self}Go on without these? [y/N] ");
        let mut answer = String::new();
        std::io::stderr().write_all(question.as_bytes()).is_ok()
            && std::io::stdin().read_line(&mut answer).is_ok()
            && matches!(answer.trim(), "y" | "Y" | "yes")
    }

    /// Returns the error for losses that the user has not accepted. `outcome` says what has
    /// happened to the target.
    pub(super) fn refusal(&self, outcome: &str) -> Failure {
        Failure::Copy(format!(
            "the copy cannot carry over:\n{self}{outcome}. To go on without these, pass --accept-losses"
        ))
    }

    fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.0.iter().map(|(&kind, subjects)| Summary {
            kind,
            count: subjects.len(),
            examples: Vec::from_iter(subjects.iter().take(EXAMPLES).map(Subject::to_string)),
        })
    }
}

/// One kind of loss in a report.
#[derive(Serialize)]
struct Summary {
    kind: Loss,
    count: usize,
    examples: Vec<String>,
}

impl Serialize for Losses {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.summaries())
    }
}

impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Summary {
            kind,
            count,
            examples,
        } in self.summaries()
        {
            let more = if count > examples.len() { ", ..." } else { "" };
            let examples = examples.join(", ");
            writeln!(f, "  {} ({count}): {examples}{more}", kind.description())?;
        }
        Ok(())
    }
}

/// The longest items that a target accepts, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct SizeLimits {
    pub(super) key_bytes: usize,
    /// The limit for an element, a member, a field with its value, or an entry of a stream.
    pub(super) element_bytes: usize,
    pub(super) string_bytes: usize,
}

impl SizeLimits {
    pub(super) const NONE: Self = Self {
        key_bytes: usize::MAX,
        element_bytes: usize::MAX,
        string_bytes: usize::MAX,
    };

    /// Returns the limits of a target that this program writes itself.
    pub(super) fn of_engine(engine: storage::Limits) -> Self {
        // A long value is stored in chunks, so the engine's limit on values does not apply. It may
        // fill seven eighths of a batch, as in `kvs-server --store`.
        let value_bytes = engine.batch_bytes / 8 * 7;
        Self {
            key_bytes: engine.key_bytes - KEY_OVERHEAD_BYTES,
            element_bytes: value_bytes,
            string_bytes: value_bytes,
        }
    }

    pub(super) fn allow(&self, pair: &Pair) -> bool {
        // A server may limit the whole request, which also has the key.
        let fits = |element: &[&Bytes]| {
            let arguments = element.iter().copied().chain([&pair.key]);
            let bytes: usize = arguments.map(|bytes| bytes.len() + FRAMING_BYTES).sum();
            bytes + COMMAND_BYTES <= self.element_bytes
        };

        let value_fits = match &pair.value {
            Value::String(string) => string.len() <= self.string_bytes,
            Value::List(elements) => elements.iter().all(|element| fits(&[element])),
            Value::Set(members) => members.iter().all(|member| fits(&[member])),
            Value::Hash(fields) => fields.iter().all(|(field, value)| fits(&[field, value])),
            Value::SortedSet(scores) => scores.keys().all(|member| fits(&[member])),
            Value::Stream(stream) => {
                let mut entries = stream.entries.values();
                entries.all(|fields| fits(&Vec::from_iter(fields)))
            }
        };
        value_fits && pair.key.len() <= self.key_bytes
    }
}
