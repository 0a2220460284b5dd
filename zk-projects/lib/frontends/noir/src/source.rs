//! Finds the source line of an opcode in the debug symbols of an artifact.

use std::collections::HashMap;
use std::io::{BufReader, Read};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;

use crate::artifact::MAX_INFLATED;

/// The beginning of the paths in Noir's standard library.
const LIBRARY: &str = "std/";

/// The index of `main` among the functions of a program.
pub(crate) const MAIN: usize = 0;

/// The position of an opcode in a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OpcodeId {
    pub(crate) function: usize,
    pub(crate) opcode: usize,
}

/// The debug symbols of a program. They are empty if the artifact has none, or if they are damaged.
#[derive(Default, Deserialize)]
pub(crate) struct Sources {
    #[serde(rename = "debug_infos")]
    functions: Vec<Symbols>,
    #[serde(skip)]
    files: HashMap<u64, File>,
}

/// The call stacks of the opcodes of one function.
#[derive(Deserialize)]
struct Symbols {
    location_tree: Tree,
    /// Maps the index of an opcode to the innermost frame of its call stack.
    acir_locations: HashMap<usize, usize>,
}

#[derive(Deserialize)]
struct Tree {
    locations: Vec<Frame>,
}

#[derive(Deserialize)]
struct Frame {
    parent: Option<usize>,
    value: Location,
}

#[derive(Deserialize)]
struct Location {
    file: u64,
    span: Span,
}

#[derive(Deserialize)]
struct Span {
    /// Offset in the file, in bytes.
    start: usize,
}

struct File {
    path: String,
    /// Offsets of the line breaks, in bytes.
    breaks: Vec<usize>,
}

impl Sources {
    pub(crate) fn read(artifact: &Value) -> Option<Self> {
        let compressed = STANDARD.decode(artifact["debug_symbols"].as_str()?).ok()?;
        let json = flate2::read::DeflateDecoder::new(&compressed[..]).take(MAX_INFLATED);
        let mut sources: Self = serde_json::from_reader(BufReader::new(json)).ok()?;

        for (id, file) in artifact["file_map"].as_object()? {
            let path = file["path"].as_str()?.to_owned();
            let breaks = file["source"].as_str()?.match_indices('\n');
            let breaks = breaks.map(|(offset, _)| offset).collect();
            sources
                .files
                .insert(id.parse().ok()?, File { path, breaks });
        }
        Some(sources)
    }

    /// Returns the source line of an opcode, such as `src/main.nr:7`. For code of Noir's standard
    /// library, returns the line that calls it.
    pub(crate) fn line(&self, place: OpcodeId) -> Option<String> {
        let symbols = self.functions.get(place.function)?;
        let frames = &symbols.location_tree.locations;
        let innermost = frames.get(*symbols.acir_locations.get(&place.opcode)?);
        let stack = std::iter::successors(innermost, |frame| frames.get(frame.parent?));

        // The root of the tree is not a call. `take` ends a cycle in damaged symbols.
        let mut calls = stack
            .take(frames.len())
            .filter(|frame| frame.parent.is_some());
        calls.find_map(|Frame { value, .. }| {
            let file = self.files.get(&value.file)?;
            let line = 1 + file.breaks.partition_point(|at| *at < value.span.start);
            (!file.path.starts_with(LIBRARY)).then(|| format!("{}:{line}", file.path))
        })
    }

    /// Returns whether an opcode comes from Noir's standard library.
    pub(crate) fn is_in_library(&self, place: OpcodeId) -> bool {
        let path = || {
            let symbols = self.functions.get(place.function)?;
            let frame = *symbols.acir_locations.get(&place.opcode)?;
            let frame = symbols.location_tree.locations.get(frame)?;
            Some(&self.files.get(&frame.value.file)?.path)
        };
        path().is_some_and(|path| path.starts_with(LIBRARY))
    }

    /// Returns the source line of an opcode, or its number if the line is unknown.
    pub(crate) fn location(&self, place: OpcodeId) -> String {
        self.line(place).unwrap_or_else(|| match place.function {
            MAIN => format!("opcode {} of main", place.opcode),
            function => format!("opcode {} of function {function}", place.opcode),
        })
    }
}
