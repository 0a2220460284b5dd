//! The statement of a circuit: its inputs, and the rules that it must enforce.
//!
//! A [`Statement`] is a function that declares each input with a default value, and checks each
//! rule. An [`Example`] replaces some values. The defaults of later values follow from the earlier
//! ones, so an example names only what is special about it.

use std::collections::BTreeMap;

use constraints::{Element, poseidon};
use serde_json::Value;

/// A function of our solution in each language: its file, and a text in its first line.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Code {
    pub(super) circom: (&'static str, &'static str),
    pub(super) rust: (&'static str, &'static str),
}

/// A sentence about an example, and the values that it replaces.
pub(super) type Case = (&'static str, &'static [(&'static str, i128)]);

/// A rule of a statement, and the help for a circuit that does not enforce it.
#[derive(PartialEq)]
pub(super) struct Rule {
    /// The behaviour of a correct circuit.
    pub(super) formula: &'static str,
    /// The harm if the circuit does not enforce the rule.
    pub(super) danger: &'static str,
    /// Examples that follow all rules.
    pub(super) honest: &'static [Case],
    /// Examples that break this rule. The stages add those with one changed input.
    pub(super) attacks: &'static [Case],
    pub(super) question: &'static str,
    pub(super) idea: &'static str,
    pub(super) code: Code,
}

/// The task of a lesson.
#[derive(Clone, Copy)]
pub(super) struct Statement {
    pub(super) declare: fn(&mut Example),
    /// The place where our solution declares the inputs.
    pub(super) code: Code,
}

/// The role of a value in a statement.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Public,
    /// A public input that follows from the other inputs.
    Result,
    Private,
    /// Not an input, but a fact from which inputs are computed.
    Fact,
}

/// A value that a statement declares.
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: Element,
    pub(super) kind: Kind,
}

/// Values, by name.
pub(super) type Changes = BTreeMap<String, Element>;

/// Values for all inputs of a statement.
#[derive(Default)]
pub(super) struct Example {
    pub(super) story: String,
    /// The values that differ from their defaults.
    changes: Changes,
    /// All values, in the order of their declaration.
    pub(super) values: Vec<Variable>,
    /// All rules of the statement.
    pub(super) rules: Vec<&'static Rule>,
    /// The rules that the inputs break. The statement is true if there is none.
    pub(super) broken: Vec<&'static Rule>,
}

impl Statement {
    pub(super) fn example(&self, story: &str, changes: Changes) -> Example {
        let mut example = Example {
            story: story.to_owned(),
            changes,
            ..Example::default()
        };
        (self.declare)(&mut example);
        example
    }

    /// Returns the example with all default values.
    pub(super) fn ordinary(&self) -> Example {
        self.example("Ann has an ordinary input.", Changes::new())
    }

    pub(super) fn cases(&self, cases: &[Case]) -> Vec<Example> {
        let change = |&(name, value): &(&str, i128)| (name.to_owned(), value.into());
        let example = |(story, all): &Case| self.example(story, all.iter().map(change).collect());
        cases.iter().map(example).collect()
    }

    /// Returns examples in which one value of `valid` is 1 higher, and later values follow it.
    pub(super) fn neighbours(&self, valid: &Example) -> Vec<Example> {
        let example = |Variable { name, value, .. }: &Variable| {
            let mut changes = valid.changes.clone();
            changes.insert(name.clone(), *value + Element::ONE);
            let story = format!("Compared with an ordinary input, `{name}` is 1 higher.");
            self.example(&story, changes)
        };
        valid.values.iter().map(example).collect()
    }

    /// Returns examples that differ from `valid` in exactly one input of these kinds.
    pub(super) fn alterations(&self, valid: &Example, kinds: &[Kind]) -> Vec<Example> {
        let mut all = Vec::new();
        for Variable { name, value, kind } in valid.inputs() {
            if !kinds.contains(kind) {
                continue;
            }

            // A circuit that compares only squares accepts both signs.
            let negated = (*kind == Kind::Result).then_some(("negates", -*value));
            for (verb, value) in [("adds 1 to", *value + Element::ONE)]
                .into_iter()
                .chain(negated)
            {
                let inputs = valid
                    .inputs()
                    .map(|input| (input.name.clone(), input.value));
                let changes = inputs.chain([(name.clone(), value)]).collect();
                let story = format!("{} Eve copies the input, and {verb} `{name}`.", valid.story);
                all.push(self.example(&story, changes));
            }
        }
        all
    }
}

impl Example {
    /// Declares a value. Returns `default`, unless the example replaces it.
    pub(super) fn value(&mut self, kind: Kind, name: &str, default: impl Into<Element>) -> Element {
        let value = self.changes.get(name).copied().unwrap_or(default.into());
        let name = name.to_owned();
        self.values.push(Variable { name, value, kind });
        value
    }

    pub(super) fn public(&mut self, name: &str, default: impl Into<Element>) -> Element {
        self.value(Kind::Public, name, default)
    }

    pub(super) fn private(&mut self, name: &str, default: impl Into<Element>) -> Element {
        self.value(Kind::Private, name, default)
    }

    pub(super) fn private_array<const N: usize>(
        &mut self,
        name: &str,
        defaults: [impl Into<Element> + Copy; N],
    ) -> [Element; N] {
        std::array::from_fn(|index| self.private(&format!("{name}[{index}]"), defaults[index]))
    }

    /// Declares a public input that must be equal to `expected`.
    pub(super) fn result(&mut self, name: &str, expected: Element, rule: &'static Rule) {
        let value = self.value(Kind::Result, name, expected);
        self.require(rule, value == expected);
    }

    pub(super) fn require(&mut self, rule: &'static Rule, holds: bool) {
        if !self.rules.contains(&rule) {
            self.rules.push(rule);
        }
        if !holds {
            self.broken.push(rule);
        }
    }

    pub(super) fn inputs(&self) -> impl Iterator<Item = &Variable> {
        self.values.iter().filter(|value| value.kind != Kind::Fact)
    }

    /// Returns the inputs in the format of Circom.
    pub(super) fn to_json(&self) -> Value {
        let mut json = Value::Null;
        for Variable { name, value, .. } in self.inputs() {
            let value = Value::from(value.to_string());
            match name.split_once('[') {
                None => json[name] = value,
                Some((array, _)) => match &mut json[array] {
                    Value::Array(values) => values.push(value),
                    empty => *empty = vec![value].into(),
                },
            }
        }
        json
    }
}

/// Returns a large number that looks random.
pub(super) fn large(seed: usize) -> Element {
    poseidon(&[Element::from(seed as i128), Element::ZERO])
}
