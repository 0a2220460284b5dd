//! A trustee's memory of the totals that it has decrypted.
//!
//! After a restored backup or a fork of the chain, the same vote can have other ballots. The
//! difference of both results would show these ballots. So the memory is in the user's state
//! directory, and not beside the key or the chain, with which it would be copied.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use application::{Error, Result, create_private_directory};
use gadgets::babyjubjub::coordinates;
use gadgets::poseidon::hash;

use crate::record::Record;
use crate::trustee::TrusteeKey;

/// Notes that a trustee decrypts the totals of `record`. Fails if it has decrypted other totals of
/// the same vote.
pub(super) fn remember_totals(key: &TrusteeKey, record: &Record) -> Result<()> {
    let [bases, _] = record.totals()?;
    let totals = hash(bases.map(coordinates).as_flattened()).to_string();

    let [x, y] = key.encryption_key();
    let directory = directory()?;
    let path = directory.join(hash(&[x, y, record.scope()]).to_string());
    create_private_directory(&directory)?;

    // A symbolic link gets its name and its content in one step, and never replaces another one.
    if let Err(error) = symlink(&totals, &path)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(Error::file(&path)(error));
    }
    File::open(&directory)
        .and_then(|file| file.sync_all())
        .map_err(Error::file(&directory))?;

    if fs::read_link(&path).map_err(Error::file(&path))? == Path::new(&totals) {
        Ok(())
    } else {
        Err(Error::new(
            "you have already decrypted this vote with other ballots, and a second result would reveal the ballots that differ; nothing was sent",
        ))
    }
}

fn directory() -> Result<PathBuf> {
    let chosen = std::env::var_os("XDG_STATE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute());
    let state = chosen.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    let state = state.ok_or_else(|| {
        Error::new("a trustee needs a directory for its notes: set XDG_STATE_HOME")
    })?;
    Ok(state.join("zk-prove/decrypted"))
}
