//! The exported list of a group: a text with one leaf on each line.

use std::collections::BTreeSet;
use std::fmt;

use ark_bn254::Fr;
use proof::field_text;

/// The first line of an exported list.
pub(super) const HEADER: &str = "# The leaves of a group, for `zk-prove merkle signal --list`\n";
/// The end of a line whose leaf belongs to a public value, and not to a member.
const VALUE: &str = " value";
/// Limits the memory and the time that a hostile list can use.
const MAX_LEAVES: usize = 1 << 21;

#[derive(Default)]
pub(super) struct List {
    pub(super) leaves: Vec<Fr>,
    /// The leaves of public values. The root does not confirm them.
    pub(super) values: BTreeSet<Fr>,
}

impl List {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut list = Self::default();
        let lines = str::from_utf8(bytes).ok()?.lines().map(str::trim);
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if list.leaves.len() == MAX_LEAVES {
                return None;
            }

            let leaf = field_text::parse(line.trim_end_matches(VALUE)).ok()?;
            list.leaves.push(leaf);
            if line.ends_with(VALUE) {
                list.values.insert(leaf);
            }
        }
        Some(list)
    }
}

impl fmt::Display for List {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for leaf in &self.leaves {
            let kind = if self.values.contains(leaf) {
                VALUE
            } else {
                ""
            };
            writeln!(out, "{leaf}{kind}")?;
        }
        Ok(())
    }
}
