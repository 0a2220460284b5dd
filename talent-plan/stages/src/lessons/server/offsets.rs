//! The stage `offsets` of milestone 2, for a program whose server has replaced `batch`.

use super::running::bulk;
use super::session::{CLOSED, ERROR, NULL, OK, Session};
use crate::lessons::command_line::offsets::{APPENDED, Step};
use crate::{StageResult, Trial};

/// The size at which a write is torn, in bytes.
const FILE_SIZE_LIMIT: u64 = 64 << 10;

/// Sends the steps to the server, and fails at the first wrong reply.
pub(in crate::lessons) fn play(trial: &Trial, steps: &[Step]) -> StageResult<()> {
    let (mut session, mut client) = Session::start(trial, &APPENDED)?;
    for step in steps {
        match step {
            Step::Set(key, value) => session.call(client, &["SET", key, value], OK)?,
            Step::Remove(key) => session.call(client, &["DEL", key], ":1\r\n")?,
            Step::Get(key, value, rule) => {
                session.rule = rule;
                let reply = value.as_deref().map_or(NULL.into(), bulk);
                session.call(client, &["GET", key], &reply)?;
            }
            Step::Restart => (session, client) = session.restart()?,
            Step::TornWrite(value) => {
                session.limit_file_size(FILE_SIZE_LIMIT)?;
                session.send(client, &["SET", "torn", value]);
                session.expect_one_of(client, &[ERROR, CLOSED, OK])?;
                (session, client) = session.restart()?;
            }
        }
    }
    Ok(())
}
