//! Generates requests from `templates.txt`, which describes its own format.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use fastrand::Rng;

use crate::costs::split_arguments;

/// A command, and how its replies are compared.
#[derive(Clone, Default)]
pub(super) struct Request {
    pub(super) words: Vec<String>,
    marks: Vec<String>,
    /// The beginnings of those errors of Redis for which our server has its own text.
    pub(super) reworded: Rc<[String]>,
}

impl Request {
    pub(super) fn plain<'a>(words: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            words: words.into_iter().map(String::from).collect(),
            ..Self::default()
        }
    }

    pub(super) fn has(&self, mark: &str) -> bool {
        self.marks.iter().any(|own| own == mark)
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for word in self.words.iter().take(20) {
            match word.len() {
                ..50 => write!(f, "{word:?} ")?,
                len => write!(
                    f,
                    "({len} bytes, the last {:?}) ",
                    word.get(len - 8..).unwrap_or_default()
                )?,
            }
        }
        write!(f, "({} words)", self.words.len())
    }
}

#[derive(Default)]
pub(super) struct Templates {
    definitions: BTreeMap<String, String>,
    lines: Vec<String>,
    /// Templates that read the key `KEY`.
    reads: Vec<String>,
    reworded: Rc<[String]>,
}

impl Templates {
    /// Reads the file when the test runs, so that a change of it needs no build.
    pub(super) fn read() -> Self {
        let path = crate::root().join("rust-projects/testing/test-support/templates.txt");
        let text = std::fs::read_to_string(path).expect("the templates are readable");
        let mut templates = Self::default();
        let mut reworded = Vec::new();
        for line in text.lines() {
            match line.split_once(' ').unwrap_or((line, "")) {
                ("" | "#", _) => {}
                ("let", definition) => {
                    let (name, text) = definition.split_once(" = ").expect("let name = text");
                    let old = templates.definitions.insert(name.into(), text.into());
                    assert!(old.is_none(), "{name} is defined twice");
                }
                ("for", rest) => {
                    let (values, template) = rest.split_once(": ").expect("for values: template");
                    let lines = values.split(' ').map(|value| template.replace('@', value));
                    templates.lines.extend(lines);
                }
                ("reworded", start) => reworded.push(start.into()),
                ("finally", template) => templates.reads.push(template.into()),
                _ => templates.lines.push(line.into()),
            }
        }

        templates.reworded = reworded.into();
        templates
    }

    pub(super) fn random_line(&self, random: &mut Rng) -> Vec<Request> {
        self.requests(&self.lines[random.usize(..self.lines.len())], random)
    }

    /// Returns requests that read all of `key`, whatever its type.
    pub(super) fn reads_of(&self, key: &str, random: &mut Rng) -> Vec<Request> {
        let line = self.reads.join(" ; ").replace("KEY", &format!("'{key}'"));
        self.requests(&line, random)
    }

    fn requests(&self, line: &str, random: &mut Rng) -> Vec<Request> {
        let mut text = String::new();
        self.expand(line, random, &mut text);

        let parse = |command: &str| {
            let (command, marks) = command.split_once(" -- ").unwrap_or((command, ""));
            Request {
                words: split_arguments(&unescape(command)),
                marks: marks.split_whitespace().map(String::from).collect(),
                reworded: Rc::clone(&self.reworded),
            }
        };
        text.split(" ; ").map(parse).collect()
    }

    /// Appends `template` to `out`, with all placeholders replaced.
    fn expand(&self, mut template: &str, random: &mut Rng, out: &mut String) {
        while let Some(start) = template.find(['<', '{']) {
            out.push_str(&template[..start]);
            let (choices, rest) = split_placeholder(&template[start + 1..]);
            let choice = choices[random.usize(..choices.len())];

            // The cases are `{count:text}`, `<a|b>`, `<~number>`, `<low..high>` and `<name>`.
            if template[start..].starts_with('{') {
                self.repeat(choice, random, out);
            } else if choices.len() > 1 {
                self.expand(choice, random, out);
            } else if let Some(threshold) = choice.strip_prefix('~') {
                let threshold = self.number(threshold, random);
                out.push_str(&near(threshold, random).to_string());
            } else if let Some(number) = number_in(choice, random) {
                out.push_str(&number.to_string());
            } else {
                let text = self.definitions.get(choice);
                let text = text.unwrap_or_else(|| panic!("<{choice}> is not defined"));
                self.expand(text, random, out);
            }
            template = rest;
        }
        out.push_str(template);
    }

    /// Appends the expansion of `{count:text}` or `{count}`, given without the braces.
    fn repeat(&self, repetition: &str, random: &mut Rng, out: &mut String) {
        if let Some((count, text)) = repetition.split_once(':') {
            for _ in 0..self.number(count, random) {
                self.expand(text, random, out);
            }
            return;
        }

        // A prime period reveals bytes that were shifted by a page or a chunk.
        let period = String::from_iter((0..31).map(|_| random.lowercase()));
        let len = self.number(repetition, random) as usize;
        out.push_str(&period.repeat(len.div_ceil(period.len()))[..len]);
    }

    /// Expands `template` to a number or a range, and returns a number from it.
    fn number(&self, template: &str, random: &mut Rng) -> i64 {
        let mut text = String::new();
        self.expand(template, random, &mut text);
        let number = number_in(&text, random).or(text.parse().ok());
        number.unwrap_or_else(|| panic!("{template} is not a number or a range"))
    }
}

/// Splits the text after an opening bracket. Returns the alternatives up to the closing bracket,
/// and the text after it.
fn split_placeholder(text: &str) -> (Vec<&str>, &str) {
    let mut choices = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'|' | b'>' | b'}' if depth == 0 => {
                choices.push(&text[start..at]);
                start = at + 1;
                if byte != b'|' {
                    return (choices, &text[start..]);
                }
            }
            b'<' | b'{' => depth += 1,
            b'>' | b'}' => depth -= 1,
            _ => {}
        }
    }
    panic!("a bracket is not closed: {text}");
}

/// Returns a random number if `range` has the form `low..high`.
fn number_in(range: &str, random: &mut Rng) -> Option<i64> {
    let (low, high) = range.split_once("..")?;
    Some(random.i64(low.parse::<i64>().ok()?..=high.parse().ok()?))
}

/// Returns `threshold`, one of its neighbours, or a number that differs from it by about the size
/// of a header. The result is not negative.
fn near(threshold: i64, random: &mut Rng) -> i64 {
    let distance = match random.u8(..3) {
        0 => 0,
        1 => random.i64(-1..=1),
        _ => random.i64(-32..=8),
    };
    (threshold + distance).max(0)
}

fn unescape(text: &str) -> String {
    text.replace("\\0", "\0").replace("\\gt", ">")
}
