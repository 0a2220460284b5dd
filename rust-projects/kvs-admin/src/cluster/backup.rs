//! Backups of a replicated store. A backup file consists of one line of JSON that describes the
//! backup, and a snapshot of the state. The snapshot has checksums, so a damaged or incomplete
//! backup is detected.
//!
//! ```text
//!   {"keyproof-backup":2,"name":"keyproof","cluster":"03d2...","term":4,"index":1200,"format":2}
//!   snapshot, as in docs/internals/format-raft-log.md
//! ```

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;

use kvstore_raft::messages as pb;
use kvstore_raft::{DataDirError, Operator, SnapshotCheck, StateMachineError};
use serde::{Deserialize, Serialize};
use storage::file::partial_path;

use crate::backup::{create_locked, publish};
use crate::cluster::report::BackupReport;
use crate::failure::Failure;
use crate::progress::Progress;

/// Version of the format of backup files.
const VERSION: u32 = 2;
/// Maximum length of the first line in bytes; it is normally far shorter.
const MAX_HEAD_BYTES: u64 = 4096;

#[derive(Debug, Serialize, Deserialize)]
struct Head {
    #[serde(rename = "keyproof-backup")]
    version: u32,
    name: String,
    cluster: String,
    term: u64,
    index: u64,
    format: u32,
}

impl From<&pb::BackupHead> for Head {
    fn from(head: &pb::BackupHead) -> Self {
        Self {
            version: VERSION,
            name: head.name.clone(),
            cluster: hex::encode(&head.cluster),
            term: head.term,
            index: head.index,
            format: head.format,
        }
    }
}

/// Writes a backup to `file`. The file gets this name once it is complete, checked and durable.
/// For `stale`, see [`Operator::backup`].
pub(crate) async fn backup(
    operator: &Operator,
    file: &Path,
    stale: bool,
) -> Result<BackupReport, Failure> {
    let partial = partial_path(file);
    if fs::exists(file).map_err(Failure::io("access", file))? {
        return Err(Failure::Exists(file.to_owned()));
    }

    let last_index = if stale {
        Some(operator.status().await?.last)
    } else {
        None
    };

    let locked = create_locked(&partial)?;
    let written = write(operator, &locked, &partial, stale).await;
    let (head, bytes) = written.inspect_err(|_| {
        // The original error is more important.
        let _ = fs::remove_file(&partial);
    })?;

    publish(&partial, file)?;
    let unapplied_entries = last_index.map(|last| last.saturating_sub(head.index));
    let remark = unapplied_entries.map_or_default(stale_remark);
    Ok(BackupReport {
        unapplied_entries,
        ..report(file, bytes, &head, &remark)
    })
}

/// Says what a stale backup lacks, given the number of log entries that the node has not applied.
fn stale_remark(unapplied: u64) -> String {
    let remark = "; it lacks any acknowledged writes that this node has not received";
    if unapplied == 0 {
        return remark.to_owned();
    }
    format!(
        "{remark}, and the unapplied entries of its log ({unapplied}), which `unsafe-recover` would keep"
    )
}

fn report(to: &Path, bytes: u64, head: &Head, remark: &str) -> BackupReport {
    BackupReport {
        to: to.display().to_string(),
        bytes,
        index: head.index,
        cluster: head.name.clone(),
        unapplied_entries: None,
        remark: remark.to_owned(),
    }
}

/// Writes the backup to `file`, whose path is `partial`. Returns the first line, and the number of
/// bytes after it.
async fn write(
    operator: &Operator,
    mut file: &File,
    partial: &Path,
    stale: bool,
) -> Result<(Head, u64), Failure> {
    use pb::backup_part::Part;

    let (head, mut stream) = operator.backup(stale).await?;
    let head = Head::from(&head);
    let line = serde_json::to_string(&head).expect("numbers and text can be written as JSON");
    let mut progress = Progress::new("backup:");
    writeln!(file, "{line}").map_err(Failure::io("write", partial))?;

    let mut bytes = 0;
    let mut check = SnapshotCheck::default();
    loop {
        let part = stream.message().await;
        let part =
            part.map_err(|status| Failure::BackupInterrupted(status.message().to_owned()))?;
        let Some(part) = part else { break };
        let Some(Part::Data(data)) = part.part else {
            continue;
        };

        bytes += data.len() as u64;
        check
            .take(&data)
            .map_err(|error| Failure::BackupInterrupted(error.to_string()))?;
        file.write_all(&data)
            .map_err(Failure::io("write", partial))?;
        progress.show_bytes(bytes);
    }

    check
        .finish()
        .map_err(|error| Failure::BackupInterrupted(error.to_string()))?;
    file.sync_all().map_err(Failure::io("sync", partial))?;
    Ok((head, bytes))
}

/// Creates a data directory from a backup.
pub(crate) fn restore(
    file: &Path,
    node: u64,
    dir: &Path,
    name: Option<&str>,
) -> Result<BackupReport, Failure> {
    let (head, bytes, mut reader) = open(file)?;
    match kvstore_raft::restore(dir, node, name.unwrap_or(&head.name), &mut reader) {
        Ok(_) => {}
        Err(DataDirError::StateMachine(StateMachineError::Snapshot(error))) => {
            return Err(not_a_backup(file, error));
        }
        Err(error) => return Err(error.into()),
    }

    let remark = format!(
        "; start it with `kvs-node run --id {node} --data-dir {}`",
        command_line::quote(dir)
    );
    Ok(report(dir, bytes, &head, &remark))
}

/// Checks that a backup is complete, and that all its checksums match.
pub(crate) fn verify(file: &Path) -> Result<BackupReport, Failure> {
    let (head, bytes, mut reader) = open(file)?;

    let mut check = SnapshotCheck::default();
    let mut piece = vec![0; 1 << 20];
    while let len @ 1.. = reader.read(&mut piece).map_err(Failure::io("read", file))? {
        check
            .take(&piece[..len])
            .map_err(|error| not_a_backup(file, error))?;
    }
    check.finish().map_err(|error| not_a_backup(file, error))?;

    Ok(report(file, bytes, &head, "; no damage found"))
}

/// Opens a backup. Returns its first line, the number of bytes after it, and a reader for these
/// bytes.
fn open(file: &Path) -> Result<(Head, u64, impl Read), Failure> {
    let opened = File::open(file).map_err(Failure::io("read", file))?;
    let file_bytes = opened.metadata().map_err(Failure::io("read", file))?.len();

    let mut reader = BufReader::new(opened);
    let line = first_line(&mut reader).map_err(Failure::io("read", file))?;
    let head = parse(&line).map_err(|why| not_a_backup(file, why))?;
    Ok((head, file_bytes.saturating_sub(line.len() as u64), reader))
}

fn not_a_backup(file: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::NotABackup {
        file: file.to_owned(),
        why: why.to_string(),
    }
}

fn first_line(file: &mut impl BufRead) -> std::io::Result<Vec<u8>> {
    let mut line = Vec::new();
    file.take(MAX_HEAD_BYTES).read_until(b'\n', &mut line)?;
    Ok(line)
}

fn parse(line: &[u8]) -> Result<Head, String> {
    if line.last() != Some(&b'\n') {
        return Err("it has no header line".to_owned());
    }

    let head: Head = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    if head.version != VERSION || head.format != u32::from(kvstore_raft::FORMAT) {
        return Err("another version of kvs-admin wrote it: restore it with that version, then move the keys with `kvs-admin copy --from redis://OLD_NODE --to redis://NEW_NODE`".to_owned());
    }
    kvstore_raft::cluster_name(&head.name)
        .map_err(|why| format!("the name of its cluster is invalid: {why}"))?;
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line() -> Vec<u8> {
        let head = pb::BackupHead {
            name: "keyproof".to_owned(),
            format: kvstore_raft::FORMAT.into(),
            ..pb::BackupHead::default()
        };
        let line = serde_json::to_string(&Head::from(&head)).unwrap();
        [line.as_bytes(), b"\n"].concat()
    }

    #[test]
    fn backup_with_an_incomplete_first_line_is_refused() {
        let line = line();
        assert_eq!(parse(&line).unwrap().name, "keyproof");
        for cut in 0..line.len() {
            assert!(parse(&line[..cut]).is_err(), "cut at {cut}");
        }
        let mut file = &[&line[..], b"state\nstate"].concat()[..];
        assert_eq!(first_line(&mut file).unwrap(), line);
        assert_eq!(file, b"state\nstate");
    }

    #[test]
    fn backup_with_another_format_version_is_refused() {
        let text = String::from_utf8(line()).unwrap();
        let format = format!("format\":{}", kvstore_raft::FORMAT);
        for (of_ours, of_others) in [("-backup\":2", "-backup\":1"), (&format, "format\":1")] {
            let other = text.replace(of_ours, of_others);
            assert_ne!(other, text);
            let refused = parse(other.as_bytes()).unwrap_err();
            assert!(refused.contains("version"), "{refused}");
        }
    }
}
