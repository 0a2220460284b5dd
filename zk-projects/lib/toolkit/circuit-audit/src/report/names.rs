//! Names of signals from circom's `.sym` file. Each line is `label,wire,template,name`; the wire of
//! a removed signal is -1.

use std::collections::{BTreeMap, BTreeSet};

use proof::files::r1cs::Labels;

/// An error in a `.sym` file. Lines are numbered from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NamesError {
    /// A line does not have the four fields of a `.sym` file.
    #[error("line {0} is not `label,wire,template,name`: pass the file that `circom --sym` wrote")]
    Malformed(usize),
    /// A line gives a wire another label than the `.r1cs` file does.
    #[error("line {0} does not match the .r1cs file: create both files with `circom --r1cs --sym`")]
    OtherCircuit(usize),
}

/// Returns the name of each wire, for [`AuditOptions::names`](crate::AuditOptions::names). `labels`
/// come from the `.r1cs` file.
///
/// # Errors
///
/// [`NamesError`].
pub fn read_names(sym: &str, labels: &Labels) -> Result<BTreeMap<u32, String>, NamesError> {
    let mut names = BTreeMap::new();
    for (number, line) in (1..).zip(sym.lines()) {
        let fields: Vec<&str> = line.splitn(4, ',').collect();
        let [label, wire, _, name] = fields[..] else {
            return Err(NamesError::Malformed(number));
        };
        if wire == "-1" {
            continue;
        }

        let malformed = |_| NamesError::Malformed(number);
        let label: u64 = label.parse().map_err(malformed)?;
        let wire: u32 = wire.parse().map_err(malformed)?;
        if labels.of_wire.get(wire as usize) != Some(&label) {
            return Err(NamesError::OtherCircuit(number));
        }
        names.insert(wire, name.escape_debug().to_string());
    }
    Ok(names)
}

/// Returns the template of each wire, for
/// [`AuditOptions::templates`](crate::AuditOptions::templates). `templates` are the names for the
/// numbers in the third column of `sym`. The result is empty if they belong to another circuit.
#[must_use]
pub fn read_templates(sym: &str, templates: &BTreeMap<u32, String>) -> BTreeMap<u32, String> {
    let lines = sym.lines().filter_map(|line| {
        let mut numbers = line.split(',').skip(1).map(str::parse::<u32>);
        Some((numbers.next()?.ok(), numbers.next()?.ok()?))
    });

    // The main component comes first in the file, and its template has the highest number.
    if lines.clone().next().map(|(_, main)| main).as_ref() != templates.keys().next_back() {
        return BTreeMap::new();
    }
    lines
        .filter_map(|(wire, number)| Some((wire?, templates.get(&number)?.clone())))
        .collect()
}

/// Returns the component of a signal without indexes: `main.adders[].sum` for
/// `main.adders[3].sum.out[0]`.
pub(crate) fn component(name: &str) -> String {
    let path = name.rsplit_once('.').map_or(name, |(path, _)| path);
    without_indexes(path)
}

/// Returns the component and the identifier of a signal: `main.adders[3]` and `out` for
/// `main.adders[3].out[0]`.
pub(crate) fn array(name: &str) -> (&str, &str) {
    let (component, signal) = name.rsplit_once('.').unwrap_or(("", name));
    (component, signal.split('[').next().unwrap_or(signal))
}

/// Returns the arrays that contain one of `wires`, each in the order of its indexes. The names of
/// an array's wires differ only in their last index, as in `main.equal[3].out` and
/// `main.equal[4].out`.
pub(crate) fn arrays_with(names: &BTreeMap<u32, String>, wires: &BTreeSet<u32>) -> Vec<Vec<u32>> {
    let element = |wire: &u32| {
        let (prefix, rest) = names.get(wire)?.rsplit_once('[')?;
        let (index, suffix) = rest.split_once(']')?;
        Some(((prefix, suffix), index.parse::<usize>().ok()?))
    };

    let wanted = wires.iter().filter_map(element);
    let mut arrays: BTreeMap<_, _> = wanted.map(|(array, _)| (array, BTreeMap::new())).collect();
    for wire in names.keys() {
        if let Some((array, index)) = element(wire)
            && let Some(elements) = arrays.get_mut(&array)
        {
            elements.insert(index, *wire);
        }
    }

    arrays
        .into_values()
        .map(|elements| elements.into_values().collect())
        .collect()
}

/// Returns a name with empty brackets: `main.adders[].out[]` for `main.adders[3].out[0]`.
#[must_use]
pub fn without_indexes(name: &str) -> String {
    let parts = name.split('[');
    let parts = parts.map(|part| part.find(']').map_or(part, |end| &part[end..]));
    parts.collect::<Vec<_>>().join("[")
}
