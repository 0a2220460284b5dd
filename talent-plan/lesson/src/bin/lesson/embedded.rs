//! The copy of the course inside this program, for learners who have not kept the clone.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use include_dir::{Dir, DirEntry, include_dir};
use lesson::{Error, course};

static COURSE: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/..");
const GLOSSARY: &[u8] = include_bytes!("../../../../../docs/glossary.md");
/// The directories with the source of this tool, and with build outputs.
const LEFT_OUT: [&str; 3] = ["lesson", "stages", "target"];

/// Returns a directory with the files of the course, and writes them if necessary. Learners need
/// real files, to open the pages in their editors.
pub(crate) fn unpack() -> Result<PathBuf, Error> {
    static ROOT: OnceLock<PathBuf> = OnceLock::new();
    if let Some(root) = ROOT.get() {
        return Ok(root.clone());
    }

    let mut files = vec![(PathBuf::from("docs/glossary.md"), GLOSSARY)];
    collect(&COURSE, &mut files);

    // Each version of the course has its own directory.
    let mut hasher = DefaultHasher::new();
    files.hash(&mut hasher);
    let state = course::state_directory()?;
    let root = state.join(format!("course-{:08x}", hasher.finish() >> 32));

    if !root.exists() {
        write(&files, &state, &root)
            .map_err(|error| format!("cannot write the course to {}: {error}", root.display()))?;
    }
    Ok(ROOT.get_or_init(|| root).clone())
}

fn collect(directory: &Dir<'static>, files: &mut Vec<(PathBuf, &[u8])>) {
    for entry in directory.entries() {
        let path = Path::new("talent-plan").join(entry.path());
        match entry {
            DirEntry::Dir(_) if LEFT_OUT.iter().any(|name| path.ends_with(name)) => {}
            DirEntry::Dir(inner) => collect(inner, files),
            DirEntry::File(file) => files.push((path, file.contents())),
        }
    }
}

/// Creates `root` in one step, so that no other `lesson` sees a part of it.
fn write(files: &[(PathBuf, &[u8])], parent: &Path, root: &Path) -> std::io::Result<()> {
    fs::create_dir_all(parent)?;
    let new = tempfile::tempdir_in(parent)?;
    for (name, content) in files {
        let path = new.path().join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        fs::write(path, content)?;
    }

    match fs::rename(&new, root) {
        // Another `lesson` was faster.
        Err(_) if root.exists() => Ok(()),
        other => other,
    }
}
