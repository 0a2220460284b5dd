//! The locations of the applications' stores: in the profile's directory, or at the location that
//! the option `--store` sets.
//!
//! ```text
//! DIR/NAME              an application's store, unless it was moved
//! DIR/stores.json       NAME -> current location (an absolute path or an address), for stores that were moved
//! DIR/profile-id         a random number that marks this profile's stores in other locations
//! STORE/NAME            a store that was moved to STORE, a directory or a cluster's namespace
//! ```
//!
//! A location outside the profile's directory is used only if it is empty or has this profile's
//! mark, because a tree with events of two chains would be useless. Existing data is copied to the
//! new location first. Until the new location is recorded, the mark begins with `moving`, so that
//! an interrupted copy is repeated. Afterwards the old copy loses its mark. If the store is not at
//! its recorded location, the only other location that is accepted is one with the mark, such as
//! the same directory after it was renamed.
//!
//! A store's directory and its parent must belong to the user and contain no links, because the
//! engine follows links when it writes.
//!
//! The lock of the profile's directory, or that of a [`StoreHandle`], allows one writer at a time.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use alloy_primitives::hex;
use ark_std::rand::RngCore;
use ark_std::rand::rngs::OsRng;
use storage::{Batch, Direction, Engine, KeyRange};
use storage_tikv::Location;

use crate::{Error, Result, files};

const PLACES: &str = "stores.json";
const ID: &str = "profile-id";
/// Storage key of the record that marks a store as part of this profile. No key of an application
/// begins like this.
const MARK: &[u8] = b"zk-prove/profile";
const MOVING: &[u8] = b"moving ";
/// Maximum number of key-value pairs in one batch when a store is copied.
const COPY_PAIRS: usize = 1000;
const COPY_BYTES: usize = 1 << 20;

/// A store with a lock of its own, for a server that has dropped its profile. All commands of the
/// application must then use the store through such a handle.
pub struct StoreHandle {
    pub(crate) stores: Stores,
    pub(crate) name: &'static str,
}

impl StoreHandle {
    /// Waits until no other thread or process uses the store, opens it, and runs `work`.
    ///
    /// # Errors
    ///
    /// If the store cannot be opened, or `work` fails.
    pub fn with<T>(&self, work: impl FnOnce(Box<dyn Engine>) -> Result<T>) -> Result<T> {
        let path = self.lock_path()?;
        let lock = File::options().append(true).create(true).open(&path);
        let lock = lock.map_err(Error::file(&path))?;
        lock.lock().map_err(Error::file(&path))?;
        work(self.stores.open(self.name)?)
    }

    /// Returns whether a command in this profile has used the store.
    #[must_use]
    pub fn was_used(&self) -> bool {
        self.lock_path().is_ok_and(|path| path.exists())
    }

    fn lock_path(&self) -> Result<PathBuf> {
        files::entry(&self.stores.directory, format!("{}.lock", self.name))
    }
}

/// The stores of a profile's applications.
#[derive(Clone)]
pub(crate) struct Stores {
    directory: PathBuf,
    wanted: Option<Location>,
}

impl Stores {
    /// Creates a handle for the stores of the profile in `directory`. `wanted` is the location that
    /// the user chose, or `None` to leave every store where it is.
    pub(crate) fn new(directory: &Path, wanted: Option<Location>) -> Self {
        Self {
            directory: directory.to_owned(),
            wanted,
        }
    }

    /// Opens the store of an application. If the user chose another location, copies the store
    /// there first.
    pub(crate) fn open(&self, name: &str) -> Result<Box<dyn Engine>> {
        let mut places = self.places()?;
        let source = match places.get(name) {
            Some(text) => self.find(&text.parse().map_err(|_| self.damaged())?, true)?,
            None => {
                let own = checked(&Location::Directory(self.directory.join(name)))?;
                Some((own.open()?, own))
            }
        };
        let missing = || self.missing(name, &places[name]);
        let Some(store) = &self.wanted else {
            return Ok(source.ok_or_else(missing)?.0);
        };
        let wanted = checked(&store.join(name)?)?;
        let (engine, old) = match source {
            Some((engine, current)) if current == wanted => return Ok(engine),
            Some((old, current)) => (self.copy(&*old, &current, &wanted)?, Some(old)),
            None => (self.find(&wanted, false)?.ok_or_else(missing)?.0, None),
        };
        places.insert(name.to_owned(), wanted.to_string());
        let text = serde_json::to_vec_pretty(&places).expect("names and addresses are texts");
        files::write(&self.directory.join(PLACES), &text)?;
        if let Some(old) = old {
            engine.put(MARK, self.id()?.as_bytes())?;
            let mut batch = Batch::new();
            batch.delete(MARK);
            old.write(&batch)?;
        }
        Ok(engine)
    }

    /// Opens the store at `location` if it exists and has this profile's mark. Also returns the
    /// location, with an absolute path. A recorded location contains a complete copy, even if
    /// its mark still says `moving`.
    fn find(
        &self,
        location: &Location,
        is_recorded: bool,
    ) -> Result<Option<(Box<dyn Engine>, Location)>> {
        if matches!(location, Location::Directory(path) if !files::exists(path)?) {
            return Ok(None);
        }
        let location = checked(location)?;
        let engine = location.open()?;
        let (mark, id) = (engine.get(MARK)?.unwrap_or_default(), self.id()?);
        if is_recorded && mark.strip_prefix(MOVING) == Some(id.as_bytes()) {
            engine.put(MARK, id.as_bytes())?;
        } else if mark != id {
            return Ok(None);
        }
        Ok(Some((engine, location)))
    }

    /// Returns whether a store is in the profile's directory, and stays there.
    pub(crate) fn is_private(&self, name: &str) -> Result<bool> {
        Ok(self.wanted.is_none() && !self.places()?.contains_key(name))
    }

    fn places(&self) -> Result<BTreeMap<String, String>> {
        let path = files::entry(&self.directory, PLACES)?;
        if files::exists(&path)? {
            serde_json::from_str(&files::read(&path)?).map_err(|_| self.damaged())
        } else {
            Ok(BTreeMap::new())
        }
    }

    /// Returns the random number that identifies this profile. The first call creates the number.
    fn id(&self) -> Result<String> {
        let path = files::entry(&self.directory, ID)?;
        if !files::exists(&path)? {
            let mut bytes = [0; 16];
            OsRng.fill_bytes(&mut bytes);
            files::write(&path, hex::encode(bytes).as_bytes())?;
        }
        files::read(&path)
    }

    fn damaged(&self) -> Error {
        Error::file(&self.directory.join(PLACES))(
            "the file is damaged (expected the locations of the application stores). Restore it from a backup",
        )
    }

    fn missing(&self, name: &str, recorded: &str) -> Error {
        let places = self.directory.join(PLACES);
        Error::new(format_args!(
            "the store is no longer in {recorded}: restore it, or pass its new location with --store. If it is lost, remove the entry `{name}` from {}",
            places.display()
        ))
    }

    fn taken(&self, store: &Location, current: &Location) -> Error {
        let directory = self.directory.display();
        Error::new(format_args!(
            "--store: {store} contains other data, or an old copy. The current data of {directory} is in {current}: pass that store, or an empty one"
        ))
    }

    /// Copies the data of `source`, the store in `current`, to `wanted`. The mark of the copy says
    /// `moving`.
    fn copy(
        &self,
        source: &dyn Engine,
        current: &Location,
        wanted: &Location,
    ) -> Result<Box<dyn Engine>> {
        let moving = [MOVING, self.id()?.as_bytes()].concat();
        let (target, found) = wanted.open_marked(MARK, &moving)?;
        if found.is_none_or(|found| found != moving) {
            return Err(self.taken(wanted, current));
        }
        let mut batch = Batch::new();
        let mut bytes = 0;
        for pair in source.scan(&KeyRange::all(), Direction::Forward) {
            let (key, value) = pair?;
            if key == MARK {
                continue;
            }
            bytes += key.len() + value.len();
            batch.put(key, value);
            if batch.len() >= COPY_PAIRS || bytes >= COPY_BYTES {
                target.write(&batch)?;
                batch.clear();
                bytes = 0;
            }
        }
        target.write(&batch)?;
        Ok(target)
    }
}

/// Returns `location` with an absolute path, and creates its directory. Refuses a directory in
/// which another user could place a link.
fn checked(location: &Location) -> Result<Location> {
    let Location::Directory(path) = location else {
        return Ok(location.clone());
    };
    let path = std::path::absolute(path).map_err(Error::file(path))?;
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(Error::file(&path)("expected the directory of a store"));
    };
    files::create_own_directory(parent)?;
    files::create_private_directory(&files::entry(parent, name)?)?;
    Ok(Location::Directory(
        path.canonicalize().map_err(Error::file(&path))?,
    ))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn at(path: &Path) -> Option<Location> {
        Some(Location::Directory(path.to_owned()))
    }

    #[test]
    fn moved_store_keeps_its_data_and_is_found_again() {
        let (profile, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let opened = |wanted| Stores::new(profile.path(), wanted).open("app");
        let engine = opened(None).unwrap();
        let mut batch = Batch::new();
        for number in 0..2500_u32 {
            batch.put(number.to_be_bytes().to_vec(), "before");
        }
        engine.write(&batch).unwrap();
        drop(engine);
        let engine = opened(at(elsewhere.path())).unwrap();
        assert_eq!(
            engine.scan(&KeyRange::all(), Direction::Forward).count(),
            2501
        );
        engine.put(b"later", b"there").unwrap();
        drop(engine);
        for wanted in [None, at(elsewhere.path())] {
            let engine = opened(wanted).unwrap();
            assert_eq!(&engine.get(b"later").unwrap().unwrap()[..], b"there");
        }
        let back = opened(at(profile.path())).err().unwrap().to_string();
        assert!(
            back.contains("contains other data"),
            "the profile's own directory contains an older copy: {back}"
        );
    }

    #[test]
    fn store_in_which_another_user_could_place_a_link_is_refused() {
        let [profile, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |wanted| Stores::new(profile.path(), wanted).open("app").map(drop);
        let (note, store) = (profile.path().join("note"), elsewhere.path().join("app"));
        fs::write(&note, "one ether").unwrap();
        fs::create_dir(&store).unwrap();
        // The first round checks a new location, the second a recorded one.
        for wanted in [at(elsewhere.path()), None] {
            let refusal = || open(wanted.clone()).unwrap_err().to_string();
            symlink(&note, store.join("KEYPROOF.tmp")).unwrap();
            assert!(refusal().contains("links are not followed"));
            fs::remove_file(store.join("KEYPROOF.tmp")).unwrap();
            for directory in [elsewhere.path(), &store] {
                fs::set_permissions(directory, Permissions::from_mode(0o777)).unwrap();
                assert!(refusal().contains("a directory of your own"));
                fs::set_permissions(directory, Permissions::from_mode(0o700)).unwrap();
            }
            open(wanted).unwrap();
        }
        assert_eq!(fs::read(note).unwrap(), b"one ether");
    }

    #[test]
    fn missing_store_is_replaced_only_by_its_current_copy() {
        let [profile, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |wanted| Stores::new(profile.path(), wanted).open("app");
        let [old, current, renamed, empty] =
            ["old", "current", "renamed", "empty"].map(|name| disk.path().join(name));
        open(at(&old)).unwrap().put(b"a", b"old").unwrap();
        open(at(&current)).unwrap().put(b"a", b"new").unwrap();
        fs::rename(&current, &renamed).unwrap();
        for wanted in [None, at(&empty), at(&old), at(&current), at(&empty)] {
            let error = open(wanted).err().unwrap().to_string();
            assert!(error.contains("no longer in"), "{error}");
        }
        for wanted in [at(&renamed), None] {
            let engine = open(wanted).unwrap();
            assert_eq!(&engine.get(b"a").unwrap().unwrap()[..], b"new");
        }
    }

    #[test]
    fn interrupted_move_of_a_store_is_repeated() {
        let (profile, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let stores = Stores::new(profile.path(), at(elsewhere.path()));
        let moving = [MOVING, stores.id().unwrap().as_bytes()].concat();
        let there = Location::Directory(elsewhere.path().join("app"));
        let engine = there.open().unwrap();
        engine.put(MARK, &moving).unwrap();
        engine.put(b"a", b"half").unwrap();
        drop(engine);
        let before = Stores::new(profile.path(), None).open("app").unwrap();
        before.put(b"a", b"whole").unwrap();
        drop(before);
        let engine = stores.open("app").unwrap();
        assert_eq!(&engine.get(b"a").unwrap().unwrap()[..], b"whole");
    }

    #[test]
    fn move_is_repeated_if_its_location_could_not_be_recorded() {
        let [profile, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |wanted| Stores::new(profile.path(), wanted).open("app");
        open(None).unwrap().put(b"a", b"1").unwrap();
        let obstacle = profile.path().join("stores.json.unfinished");
        fs::create_dir(&obstacle).unwrap();
        assert!(open(at(elsewhere.path())).is_err());
        fs::remove_dir(obstacle).unwrap();
        let engine = open(at(elsewhere.path())).unwrap();
        // The next failure comes after the location was recorded.
        let mark = engine.get(MARK).unwrap().unwrap();
        engine.put(MARK, &[MOVING, &mark].concat()).unwrap();
        drop(engine);
        assert_eq!(open(None).unwrap().get(b"a").unwrap().unwrap(), "1");
    }

    #[test]
    fn store_used_by_another_profile_directory_is_refused() {
        let profiles = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let elsewhere = tempfile::tempdir().unwrap();
        let open =
            |profile: usize, wanted| Stores::new(profiles[profile].path(), wanted).open("app");
        open(0, at(elsewhere.path()))
            .unwrap()
            .put(b"a", b"1")
            .unwrap();
        for _ in 0..2 {
            let error = open(1, at(elsewhere.path())).err().unwrap();
            assert!(error.to_string().contains("other data"), "{error}");
        }
        open(1, None).unwrap().put(b"b", b"2").unwrap();
        // The store in another profile's own directory has no record that marks it as part of that
        // profile, but must be refused too.
        let error = open(0, at(profiles[1].path())).err().unwrap();
        assert!(error.to_string().contains("other data"), "{error}");
        let kept = open(0, None).unwrap();
        assert_eq!(kept.scan(&KeyRange::all(), Direction::Forward).count(), 2);
    }
}
