//! Reads the log of `strace`, and finds the changes that a program made to the files in one
//! directory.

use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

use super::disk::{Change, Disk};
use crate::strace;

/// The options of `strace`. `-y` shows the path of each descriptor. `-xx` writes all bytes as
/// `\x..`, so texts contain no punctuation. A name with `?` is a system call that only some
/// processors have.
pub(super) const OPTIONS: &[&str] = &[
    "-y",
    "-xx",
    "-s100000000",
    "-eraw=read,readv",
    "-etrace=?open,?creat,openat,dup,?dup2,dup3,fcntl,chdir,lseek,read,readv,write,writev,pwrite64,pwritev,ftruncate,truncate,fallocate,\
     fsync,fdatasync,sync,syncfs,?rename,?renameat,renameat2,?unlink,unlinkat,?mkdir,mkdirat,?rmdir",
];

/// A system call that succeeded: `name(arguments) = result`.
pub(super) struct Call {
    name: String,
    arguments: Vec<String>,
    result: String,
}

/// Returns the successful calls in the order in which they ended.
pub(super) fn parse(log: &str) -> Vec<Call> {
    let entries = strace::entries(log);
    entries
        .iter()
        .filter_map(|entry| parse_call(&entry.text))
        .collect()
}

fn parse_call(line: &str) -> Option<Call> {
    let (call, result) = line.rsplit_once(" = ")?;
    let (name, arguments) = call.trim_end().strip_suffix(')')?.split_once('(')?;
    // A failed call has the result -1, which is not such a number.
    number(result)?;
    Some(Call {
        name: name.to_owned(),
        arguments: arguments.split(", ").map(str::to_owned).collect(),
        result: result.to_owned(),
    })
}

/// Returns the decimal or hexadecimal number at the start of `text`.
fn number(text: &str) -> Option<usize> {
    let digits = text.split(|c: char| !c.is_ascii_alphanumeric()).next()?;
    match digits.strip_prefix("0x") {
        Some(digits) => usize::from_str_radix(digits, 16).ok(),
        None => digits.parse().ok(),
    }
}

/// Returns all bytes that `text` contains in the form `\x..`.
fn bytes(text: &str) -> Vec<u8> {
    let byte = |digits: &str| u8::from_str_radix(digits.get(..2)?, 16).ok();
    text.split("\\x").skip(1).filter_map(byte).collect()
}

fn path(text: &str) -> PathBuf {
    OsString::from_vec(bytes(text)).into()
}

/// A file that the program has opened. Copies of a descriptor share it.
struct OpenFile {
    /// The number of the file on the [`Disk`].
    file: usize,
    offset: usize,
    appends: bool,
    /// True if each write waits for the disk.
    syncs: bool,
}

/// The current directory and the open files of the process.
pub(super) struct Kernel {
    /// The directory of the store.
    root: PathBuf,
    current_directory: PathBuf,
    open_files: Vec<OpenFile>,
    /// For each descriptor of a file of the store, the index in `open_files`.
    descriptors: HashMap<usize, usize>,
}

impl Kernel {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            current_directory: root.to_owned(),
            open_files: Vec::new(),
            descriptors: HashMap::new(),
        }
    }

    /// Returns the change that `call` made, or `None` if it did not change a file of the store.
    pub(super) fn change(&mut self, call: &Call, disk: &Disk) -> Option<Change> {
        let argument = |index: usize| call.arguments.get(index).map(String::as_str);
        // The calls whose names end with `at` have a directory before each path.
        let name = |index: usize| {
            if call.name.trim_end_matches('2').ends_with("at") {
                self.name(&path(argument(2 * index)?).join(path(argument(2 * index + 1)?)))
            } else {
                self.name(&path(argument(index)?))
            }
        };

        match call.name.as_str() {
            "open" | "creat" | "openat" => self.open(call, disk),
            "rename" | "renameat" | "renameat2" => Some(Change::Rename(name(0)?, name(1)?)),
            "unlink" | "unlinkat" | "rmdir" => Some(Change::Remove(name(0)?)),
            "mkdir" | "mkdirat" => Some(Change::CreateDirectory(name(0)?)),
            "truncate" => Some(Change::Resize {
                file: disk.file(&name(0)?)?,
                length: number(argument(1)?)?,
            }),
            "sync" | "syncfs" => Some(Change::SyncAll),
            "fsync" | "fdatasync" if disk.is_directory(&name(0)?) => {
                Some(Change::SyncDirectory(name(0)?))
            }
            "chdir" => {
                self.current_directory.push(path(argument(0)?));
                None
            }
            _ => self.use_descriptor(call, disk),
        }
    }

    /// Returns the path relative to the store, or `None` if it is outside.
    fn name(&self, path: &Path) -> Option<PathBuf> {
        let path = self.current_directory.join(path);
        let name = path.strip_prefix(&self.root).ok()?;
        let is_inside = name.components().all(|part| part != Component::ParentDir);
        is_inside.then(|| name.components().collect())
    }

    fn open(&mut self, call: &Call, disk: &Disk) -> Option<Change> {
        let descriptor = number(&call.result)?;
        self.descriptors.remove(&descriptor);
        let name = self
            .name(&path(&call.result))
            .filter(|name| !disk.is_directory(name))?;
        let has = |flag: &str| {
            call.arguments
                .iter()
                .any(|argument| argument.contains(flag))
        };

        let existing = disk.file(&name);
        self.descriptors.insert(descriptor, self.open_files.len());
        self.open_files.push(OpenFile {
            file: existing.unwrap_or(disk.next_file()),
            offset: 0,
            appends: has("O_APPEND"),
            syncs: has("O_SYNC") || has("O_DSYNC"),
        });

        match existing {
            None => Some(Change::Create(name)),
            Some(file) => (has("O_TRUNC") || call.name == "creat")
                .then_some(Change::Resize { file, length: 0 }),
        }
    }

    /// Handles a call whose first argument is a descriptor.
    fn use_descriptor(&mut self, call: &Call, disk: &Disk) -> Option<Change> {
        let argument = |index: usize| number(call.arguments.get(index)?);

        // The descriptor may have been closed and used again, for example for a pipe. Only reads do
        // not show its path.
        let described = path(&call.arguments[0]);
        if !call.name.starts_with("read") && !described.starts_with(&self.root) {
            return None;
        }

        let index = *self.descriptors.get(&argument(0)?)?;
        let open = &mut self.open_files[index];
        let result = number(&call.result)?;
        match call.name.as_str() {
            "lseek" => open.offset = result,
            "read" | "readv" => open.offset += result,
            // Only a result that is a descriptor has a path, as in `4<path>`.
            "dup" | "dup2" | "dup3" | "fcntl" if call.result.contains('<') => {
                self.descriptors.insert(result, index);
            }
            "fsync" | "fdatasync" => return Some(Change::Sync(open.file)),
            "ftruncate" => {
                return Some(Change::Resize {
                    file: open.file,
                    length: argument(1)?,
                });
            }
            // The arguments are descriptor, mode, offset and length. Mode 0 can extend the file.
            "fallocate" if argument(1) == Some(0) => {
                let end = argument(2)? + argument(3)?;
                return Some(Change::Resize {
                    file: open.file,
                    length: end.max(disk.length(open.file)),
                });
            }
            "write" | "writev" | "pwrite64" | "pwritev" => {
                let has_offset = call.name.starts_with('p');
                let offset = match (open.appends, has_offset) {
                    // With `O_APPEND`, Linux ignores even the offset of `pwrite`.
                    (true, _) => disk.length(open.file),
                    (false, true) => number(call.arguments.last()?)?,
                    (false, false) => open.offset,
                };
                if !has_offset {
                    open.offset = offset + result;
                }

                let mut data = bytes(&call.arguments[1..].concat());
                data.truncate(result);
                return Some(Change::Write {
                    file: open.file,
                    offset,
                    data,
                    syncs: open.syncs,
                });
            }
            _ => {}
        }
        None
    }
}
