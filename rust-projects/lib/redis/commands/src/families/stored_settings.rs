//! Settings that all nodes of a cluster must share, and that are therefore stored in the data.
//!
//! Two internal subcommands of CONFIG read and write them. They are missing from `syntax.txt`, so
//! clients cannot send them.

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Reader};

use crate::error::CommandResult;
use crate::keyspace::SETTING_COLUMN;
use crate::{CommandKind, Context, Result};

const LOAD: &str = "LOAD-RECORD";
const STORE: &str = "STORE-RECORDS";

/// Returns the command whose reply is the stored value of the setting `name`, or null.
pub fn load_command(name: &'static str) -> Vec<Bytes> {
    ["CONFIG", LOAD, name].map(Bytes::from).into()
}

/// Returns the command that stores names with their values. An empty value removes a setting.
pub fn store_command(pairs: impl IntoIterator<Item = [Bytes; 2]>) -> Vec<Bytes> {
    let head = ["CONFIG", STORE].map(Bytes::from);
    std::iter::once(head).chain(pairs).flatten().collect()
}

/// Returns the stored value of the setting `name`.
///
/// # Errors
/// Reading failed.
pub fn read(reader: &dyn Reader, name: &[u8]) -> Result<Option<Bytes>> {
    Ok(reader.get(&engine_key(name))?)
}

fn engine_key(name: &[u8]) -> Vec<u8> {
    [&[SETTING_COLUMN], name].concat()
}

/// Returns the effect of a subcommand of CONFIG on the data.
pub(crate) fn kind(args: &[Bytes]) -> CommandKind {
    match args {
        [_, verb, _] if verb == LOAD => CommandKind::Read,
        [_, verb, ..] if verb == STORE => CommandKind::Write,
        _ => CommandKind::Connection,
    }
}

/// Executes a [`load_command`] or a [`store_command`].
pub(crate) fn run(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    match kind(args) {
        CommandKind::Read => Ok(read(context.reader, &args[2])?.map_or(Reply::Null, Reply::Bulk)),
        CommandKind::Write => {
            let (pairs, _) = args[2..].as_chunks();
            for [name, value] in pairs {
                if value.is_empty() {
                    batch.delete(engine_key(name));
                } else {
                    batch.put(engine_key(name), value.clone());
                }
            }
            Ok(Reply::OK)
        }
        _ => Ok(Reply::error("ERR CONFIG needs a connection")),
    }
}
