//! Finds the data of a Redis server, beside which a new store must not start empty: the application
//! would write to it, and the two could no longer be merged.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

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
        let entries = fs::read_dir(dir).ok()?.flatten();
        let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
        paths.retain(|path| is_snapshot(path) || is_append_only(path));
        paths.sort();

        let dir = dir.to_owned();
        (!paths.is_empty()).then_some(Self { dir, paths })
    }

    /// Returns the shell commands that copy the data to `target`, on indented lines. `target` is a
    /// data directory or a URL.
    pub fn copy_commands(&self, target: impl AsRef<Path>) -> String {
        let target = quote(target.as_ref());
        let copy = |source: &str| format!("  kvs-admin copy --from {source} --to {target}");

        // An append-only file is newer than any snapshot, and only Redis can replay it.
        let Some(log) = self.paths.iter().find(|path| is_append_only(path)) else {
            let modified = |path: &&PathBuf| fs::metadata(path).and_then(|it| it.modified()).ok();
            let newest = self.paths.iter().max_by_key(modified);
            return copy(&quote(newest.expect("there is a file")));
        };

        let option = if log.is_dir() {
            "appenddirname"
        } else {
            "appendfilename"
        };
        let name = quote(log.file_name().unwrap_or_default().as_ref());
        let dir = quote(&self.dir);
        let lines = [
            "  # Use the redis-server of Redis or Valkey, not that of keyproof's image.",
            &format!(
                "  redis-server --bind 127.0.0.1 --port 6399 --daemonize yes --dir {dir} --appendonly yes --{option} {name}"
            ),
            "  until redis-cli -p 6399 PING | grep -q PONG; do sleep 1; done",
            &copy("redis://127.0.0.1:6399"),
            "  redis-cli -p 6399 SHUTDOWN NOSAVE",
        ];
        lines.join("\n")
    }
}

impl fmt::Display for RedisFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.paths.iter().map(|path| path.to_string_lossy()));
        f.write_str(&names.join(", "))
    }
}

fn is_snapshot(path: &Path) -> bool {
    has_extension(path, "rdb")
}

/// Returns true for the single file of Redis 6, and for the directory of later versions.
fn is_append_only(path: &Path) -> bool {
    let is_manifest = |entry: fs::DirEntry| {
        let name = entry.file_name();
        name.to_string_lossy().ends_with(".aof.manifest")
    };
    let has_manifest = || fs::read_dir(path).is_ok_and(|all| all.flatten().any(is_manifest));
    has_extension(path, "aof") || has_manifest()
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
