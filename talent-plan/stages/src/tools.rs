//! The outside programs that lessons need, and how to install them.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

/// Programs, and the commands that install them on Debian and Ubuntu.
const TOOLS: &[(&str, &str)] = &[
    ("anvil", "`npm install` at the top of your repository"),
    (
        "cargo",
        "`curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh`",
    ),
    ("git", "`sudo apt install git`"),
    ("go", "`sudo apt install golang-go`"),
    ("node", "`sudo apt install nodejs npm`"),
    ("npm", "`sudo apt install nodejs npm`"),
    ("python3", "`sudo apt install python3`"),
    ("redis-cli", "`sudo apt install redis-tools`"),
    ("strace", "`sudo apt install strace`"),
    (
        "zk-prove",
        "`cargo xtask install` in a clone of keyproof, and then the line that it prints",
    ),
];

/// Returns the first word of a shell command that names one of these programs and is not installed.
pub fn first_missing(command: &str) -> Option<&str> {
    let is_tool = |word: &&str| TOOLS.iter().any(|(name, _)| name == word);
    let mut tools = command.split_whitespace().filter(is_tool);
    tools.find(|tool| find(tool).is_none())
}

/// Returns the message for a `program` that is not installed, with the command that installs it.
pub fn missing(program: &str) -> String {
    match TOOLS.iter().find(|(name, _)| *name == program) {
        Some((_, command)) => format!("{program} is not installed; install it with {command}"),
        None => format!(
            "cannot find {program}; install it, or correct `build` and `program` in lesson.toml; begin the name of your own file with `./`"
        ),
    }
}

/// Returns the file of `program`, if it is in the [`search_path`].
pub fn find(program: &str) -> Option<PathBuf> {
    env::split_paths(&search_path())
        .map(|directory| directory.join(program))
        .find(|path| path.is_absolute() && path.is_file())
}

/// Returns the directory of this tool, where Cargo also puts `zk-prove`.
pub fn own_directory() -> PathBuf {
    let directory = env::current_exe().unwrap_or_default().with_file_name("");

    // Tests lie in `build/PACKAGE/HASH/out` below the programs.
    match directory.ancestors().nth(3) {
        Some(build) if directory.ends_with("out") && build.ends_with("build") => {
            build.with_file_name("")
        }
        _ => directory,
    }
}

/// Returns `PATH`, followed by [`own_directory`].
pub fn search_path() -> OsString {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(own_directory().canonicalize());
    env::join_paths(directories).unwrap_or_else(|_| path.clone())
}
