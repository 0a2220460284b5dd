//! Finds the data of a Redis server, beside which a new store must not start empty: the application
//! would write to it, and the two could no longer be merged.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fmt, fs};

const MANIFEST_SUFFIX: &str = ".manifest";

/// The snapshots and append-only files (AOF) of Redis or Valkey in one directory.
#[derive(Debug)]
pub struct RedisFiles {
    dir: PathBuf,
    /// Their paths, in order.
    paths: Vec<PathBuf>,
}

impl RedisFiles {
    /// Returns the files in `dir`; `None` if there are none, or if it cannot be read.
    pub fn find(dir: &Path) -> Option<Self> {
        let mut paths = Vec::from_iter(children(dir));
        paths.retain(|path| is_snapshot(path) || is_append_only(path));
        paths.sort();

        let dir = dir.to_owned();
        (!paths.is_empty()).then_some(Self { dir, paths })
    }

    /// Returns the shell commands that copy the data to `target`, on indented lines. `target` is a
    /// data directory or a URL.
    pub fn copy_commands(&self, target: impl AsRef<Path>) -> String {
        let target = quote(target.as_ref());
        let copy = |source: &str| format!("kvs-admin copy --from {source} --to {target}");

        let snapshots = self.paths.iter().filter(|path| !is_append_only(path));
        let snapshot = snapshots.max_by_key(|path| modified(path));
        let copy_snapshot = snapshot.map(|path| copy(&quote(path)));
        let Some(log) = self.paths.iter().find(|path| is_append_only(path)) else {
            return format!("  {}", copy_snapshot.expect("there is a file"));
        };

        // Redis reads one of the two, and only its configuration says which.
        let mut lines =
            Vec::from_iter(copy_snapshot.map(|copy| {
                format!("# If Redis ran without `appendonly yes`, run only this: {copy}")
            }));
        lines.extend([
            "# Use the redis-server that wrote the files, not that of keyproof's image.".to_owned(),
            format!(
                "redis-server --bind 127.0.0.1 --port 6399 --dir {} --appendonly yes {} &",
                quote(&self.dir),
                append_only_options(log)
            ),
            "while kill -0 $! && ! redis-cli -p 6399 PING | grep -q PONG; do sleep 1; done"
                .to_owned(),
            copy("redis://127.0.0.1:6399"),
            "redis-cli -p 6399 SHUTDOWN NOSAVE".to_owned(),
        ]);
        format!("  {}", lines.join("\n  "))
    }

    /// Returns an append-only file beside `snapshot` that has changed later, and so may hold writes
    /// which the snapshot lacks.
    pub fn newer_than(snapshot: &Path) -> Option<PathBuf> {
        let files = Self::find(std::path::absolute(snapshot).ok()?.parent()?)?;
        let mut logs = files.paths.into_iter().filter(|path| is_append_only(path));
        logs.find(|log| modified(log) > modified(snapshot))
    }
}

impl fmt::Display for RedisFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.paths.iter().map(|path| path.to_string_lossy()));
        f.write_str(&names.join(", "))
    }
}

/// Returns true for an RDB file. It may have any name, so its first bytes count too.
fn is_snapshot(path: &Path) -> bool {
    let has_signature = || {
        let mut start = [0; 9];
        fs::File::open(path).ok()?.read_exact(&mut start).ok()?;
        let version = start
            .strip_prefix(b"REDIS")
            .or(start.strip_prefix(b"VALKEY"))?;
        Some(version.iter().all(u8::is_ascii_digit))
    };
    has_extension(path, "rdb") || path.is_file() && has_signature() == Some(true)
}

/// Returns true for the single file of Redis 6, and for the directory of later versions.
fn is_append_only(path: &Path) -> bool {
    has_extension(path, "aof") || name_in_manifest(path).is_some()
}

/// Returns the `appendfilename` of the append-only files in `dir`; `None` if there are none.
fn name_in_manifest(dir: &Path) -> Option<String> {
    children(dir).find_map(|path| {
        let name = path.file_name()?.to_str()?.strip_suffix(MANIFEST_SUFFIX)?;
        let names_its_files = || fs::read(&path).is_ok_and(|text| text.starts_with(b"file "));
        (has_extension(name.as_ref(), "aof") || names_its_files()).then(|| name.to_owned())
    })
}

/// Returns the options with which `redis-server` finds the append-only file `log`.
fn append_only_options(log: &Path) -> String {
    let name = quote(log.file_name().unwrap_or_default().as_ref());
    match name_in_manifest(log) {
        Some(inner) => format!(
            "--appenddirname {name} --appendfilename {}",
            quote(inner.as_ref())
        ),
        None => format!("--appendfilename {name}"),
    }
}

/// Returns when a file, or any file of a directory, has last changed.
fn modified(path: &Path) -> Option<SystemTime> {
    let of_file = |path: &Path| fs::metadata(path).ok()?.modified().ok();
    let of_children = children(path).filter_map(|child| of_file(&child)).max();
    of_children.or_else(|| of_file(path))
}

/// Returns the paths in `dir`; none if it cannot be read.
fn children(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    entries.flatten().map(|entry| entry.path())
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// Returns `path` as one word of a shell command.
fn quote(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-:".contains(letter);
    if text.chars().all(is_plain) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
