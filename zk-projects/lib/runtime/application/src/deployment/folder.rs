//! The public folder of a deployment.
//!
//! ```text
//! deployment.json    the record
//! keys/STATEMENT/    the key directory of each statement
//! files/NAME         the application's files, such as a list of voters
//! ```

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use proof::digest::Digest;
use rustix::fs::{Mode, OFlags};

use super::record::{Record, checked_name};
use crate::keys::{self, KEYS};
use crate::{Error, ProfileReader, Result, files};

pub(super) const FILES: &str = "files";
pub(super) const ADVICE: &str = "ask the deployer for a new copy of the folder";
/// Maximum size of a key or of an application's file.
pub(super) const MAX_FILE_BYTES: u64 = 1 << 30;
const MAX_RECORD_BYTES: u64 = 1 << 20;
const RECORD: &str = "deployment.json";

pub(super) fn read_record(folder: &Path) -> Result<Record> {
    let path = folder.join(RECORD);
    if !path.exists() {
        return Err(Error::file(folder)(
            "expected a folder with the file deployment.json: pass the folder that `deploy` wrote",
        ));
    }

    let bytes = read(folder, RECORD.as_ref(), MAX_RECORD_BYTES)?;
    let record = Record::parse(&bytes, &path, ADVICE)?;
    checked_name(&record.application)?;
    checked_name(&record.name)?;
    Ok(record)
}

/// Reads a regular file inside a stranger's folder. Follows no link, because a link could lead to
/// one of the user's secrets.
pub(super) fn read(folder: &Path, relative: &Path, max_bytes: u64) -> Result<Vec<u8>> {
    let read = || {
        // Without NONBLOCK, opening a pipe would wait forever.
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut file = File::open(folder)?;
        for part in relative {
            file = match rustix::fs::openat(&file, part, flags, Mode::empty()) {
                Err(rustix::io::Errno::LOOP) => return Err(Error::new("links are not followed")),
                opened => opened?.into(),
            };
        }

        let metadata = file.metadata()?;
        if !metadata.is_file() || metadata.len() > max_bytes {
            return Err(Error::new(format_args!(
                "expected a regular file of at most {} MiB",
                max_bytes >> 20
            )));
        }

        let mut bytes = Vec::new();
        file.take(max_bytes).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().map_err(Error::file(&folder.join(relative)))
}

/// Checks that the folder is missing, is empty or belongs to the same deployment.
pub(super) fn check_available(folder: &Path, record: &Record) -> Result<()> {
    if files::exists(folder)? && read_record(folder).ok().as_ref() != Some(record) {
        let mut children = fs::read_dir(folder).map_err(Error::file(folder))?.flatten();
        if children.any(|child| child.file_name() != "deployment.json.unfinished") {
            return Err(Error::file(folder)(
                "the folder contains another deployment or other files: remove it, or choose another one with --out",
            ));
        }
    }
    Ok(())
}

/// Creates the folder, if it is available.
pub(super) fn create(folder: &Path, record: &Record) -> Result<()> {
    check_available(folder, record)?;
    files::create_public_directory(folder)
}

/// Writes the folder. The record comes first, so that [`create`] recognises an incomplete folder.
pub(super) fn write(folder: &Path, record: &Record, profile: &ProfileReader) -> Result<()> {
    create(folder, record)?;
    files::write_public(&folder.join(RECORD), record.to_text()?.as_bytes())?;

    for statement in record.keys.keys() {
        profile.check_key(statement)?;
        let target = files::entry(folder, KEYS)?.join(statement);
        files::create_public_directory(&target)?;
        for name in keys::file_names(statement) {
            let bytes = read(&profile.keys_path(statement), &name, MAX_FILE_BYTES)?;
            files::write_public(&target.join(name), &bytes)?;
        }
    }

    for (name, digest) in &record.files {
        let bytes = profile.file(&record.application, name)?;
        if Digest::of(&bytes) != *digest {
            let path = profile.directory().join(&record.application).join(name);
            return Err(Error::file(&path)(
                "the file is damaged: restore it from a backup",
            ));
        }

        let target = files::entry(folder, FILES)?;
        files::create_public_directory(&target)?;
        files::write_public(&target.join(name), &bytes)?;
    }
    Ok(())
}
