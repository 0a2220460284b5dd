//! The inputs with which the stages test a circuit. The hashes in the files are those of
//! circomlib's Poseidon.

use serde::Deserialize;
use serde_json::{Map, Value};

/// Values of inputs, by name.
pub(super) type Input = Map<String, Value>;

/// A file in the directory `examples`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Examples {
    /// The names of the public inputs.
    pub(super) public: Vec<String>,
    pub(super) users: Vec<User>,
}

/// An honest user.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    pub(super) name: String,
    /// A valid input.
    pub(super) input: Input,
    /// Each entry changes one input, and the hashes that depend on it. The result is valid, but
    /// only if all values of the entry are applied.
    pub(super) valid_changes: Vec<Input>,
    /// Each entry leads to the same root, with a position that the tree does not have.
    pub(super) position_attacks: Vec<Input>,
}

impl Examples {
    /// Returns the examples of a lesson, for a circuit with these signals.
    pub(super) fn of(lesson: &str, has_signal: impl Fn(&str) -> bool) -> Self {
        let text = match lesson {
            "password" => include_str!("examples/password.json"),
            // The project's own circuits have deeper trees, with four children in each node.
            "membership" if has_signal("signal") && has_signal("position") => {
                include_str!("examples/membership-production.json")
            }
            "membership" => include_str!("examples/membership.json"),
            _ if has_signal("path[9][2]") => include_str!("examples/mixer-production.json"),
            _ => include_str!("examples/mixer.json"),
        };
        serde_json::from_str(text).expect("the examples are valid")
    }
}

impl User {
    /// Returns changes that each contain only one value of a valid change. Each of them makes the
    /// input invalid.
    pub(super) fn incomplete_changes(&self) -> impl Iterator<Item = Input> {
        let values = self.valid_changes.iter().flat_map(Input::clone);
        values.map(|value| Input::from_iter([value]))
    }

    /// Returns changes that make the input invalid. The value `null` means that the attacker may
    /// choose it.
    pub(super) fn invalid_changes(&self) -> Vec<Input> {
        let mut all = self.position_attacks.clone();
        all.extend(self.incomplete_changes());
        let bits = self.input.get("bits").and_then(Value::as_array);
        for level in 0..bits.map_or(0, Vec::len) {
            let mut bits = self.input["bits"].clone();
            bits[level] = "2".into();
            all.push(Input::from_iter([
                ("bits".into(), bits),
                ("root".into(), Value::Null),
            ]));
        }
        all
    }

    /// Returns the user's input with the values of `changes`.
    pub(super) fn with(&self, changes: &Input) -> Input {
        let mut input = self.input.clone();
        input.extend(changes.clone());
        input
    }
}
