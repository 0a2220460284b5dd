//! Reads the file `syntax.txt`, which contains the syntax and the summary of each command.

use std::collections::HashMap;
use std::iter::Peekable;
use std::sync::LazyLock;

/// The documentation of a command or a subcommand.
pub(crate) struct Syntax {
    /// Name in capitals. The name of a subcommand does not include its command.
    pub(crate) name: &'static str,
    /// The name and the arguments, as written in the file.
    pub(crate) usage: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) group: &'static str,
    /// The ACL categories that follow neither from the group nor from the table of commands.
    pub(crate) categories: Vec<&'static str>,
    pub(crate) arguments: Vec<Argument>,
    pub(crate) subcommands: Vec<Syntax>,
}

pub(crate) struct Argument {
    pub(crate) kind: Kind,
    pub(crate) is_optional: bool,
    pub(crate) is_repeated: bool,
}

pub(crate) enum Kind {
    Keyword(&'static str),
    Key(&'static str),
    Value(&'static str),
    Sequence(Vec<Argument>),
    OneOf(Vec<Argument>),
}

/// All commands, by their names.
pub(crate) static BY_NAME: LazyLock<HashMap<&str, Syntax>> = LazyLock::new(|| {
    let mut commands = Vec::<Syntax>::new();
    let mut group = "";

    for line in include_str!("syntax.txt").lines() {
        if let Some(name) = line.strip_prefix("== ") {
            group = name;
        } else if let Some((usage, summary)) = line.trim().split_once(" -- ") {
            let mut parts = usage.split(" @");
            let usage = parts.next().unwrap_or_default();
            let (name, arguments) = usage.split_once(' ').unwrap_or((usage, ""));
            let syntax = Syntax {
                name,
                usage,
                summary,
                group,
                categories: parts.collect(),
                arguments: parse_sequence(&mut tokens(arguments).peekable()),
                subcommands: Vec::new(),
            };
            match commands.last_mut() {
                Some(command) if line.starts_with(' ') => command.subcommands.push(syntax),
                _ => commands.push(syntax),
            }
        }
    }

    commands
        .into_iter()
        .map(|command| (command.name, command))
        .collect()
});

impl Syntax {
    /// Returns the documentation of the command with this name in capitals.
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        BY_NAME.get(name)
    }

    pub(crate) fn begins_with_key(&self) -> bool {
        self.arguments
            .first()
            .is_some_and(|argument| matches!(argument.kind, Kind::Key(_)))
    }

    /// Returns the number of arguments plus `names`, which is 1 for a command and 2 for a
    /// subcommand. A negative number is a minimum.
    pub(crate) fn arity(&self, names: i8) -> i8 {
        let count = names + self.arguments.iter().map(Argument::min_count).sum::<i8>();
        let is_fixed = self.arguments.iter().all(Argument::has_fixed_count);
        if is_fixed { count } else { -count }
    }
}

impl Argument {
    fn new(kind: Kind) -> Self {
        Self {
            kind,
            is_optional: false,
            is_repeated: false,
        }
    }

    /// Returns the only element of `parts`, or combines several with `kind`.
    fn combine(mut parts: Vec<Self>, kind: fn(Vec<Self>) -> Kind) -> Self {
        match parts.len() {
            1 => parts.remove(0),
            _ => Self::new(kind(parts)),
        }
    }

    /// Returns the smallest number of words that this argument takes in a request.
    fn min_count(&self) -> i8 {
        match &self.kind {
            _ if self.is_optional => 0,
            Kind::Sequence(parts) => parts.iter().map(Self::min_count).sum(),
            Kind::OneOf(parts) => parts.iter().map(Self::min_count).min().unwrap_or(0),
            _ => 1,
        }
    }

    fn has_fixed_count(&self) -> bool {
        match &self.kind {
            _ if self.is_optional || self.is_repeated => false,
            Kind::Sequence(parts) => parts.iter().all(Self::has_fixed_count),
            Kind::OneOf(parts) => parts
                .iter()
                .all(|part| part.has_fixed_count() && part.min_count() == self.min_count()),
            _ => true,
        }
    }
}

/// Splits a text into words and brackets.
fn tokens(text: &'static str) -> impl Iterator<Item = &'static str> {
    const BRACKETS: [char; 4] = ['[', ']', '(', ')'];
    text.split(' ')
        .flat_map(|word| word.split_inclusive(BRACKETS))
        .flat_map(|part| <[_; 2]>::from(part.split_at(part.find(BRACKETS).unwrap_or(0))))
        .filter(|token| !token.is_empty())
}

/// Parses arguments up to the next `|` or closing bracket.
fn parse_sequence(tokens: &mut Peekable<impl Iterator<Item = &'static str>>) -> Vec<Argument> {
    let mut arguments = Vec::new();
    while let Some(token) = tokens.next_if(|&token| !matches!(token, "|" | "]" | ")")) {
        let mut argument = match token {
            "[" | "(" => parse_alternatives(tokens),
            _ if token.starts_with(char::is_uppercase) => Argument::new(Kind::Keyword(token)),
            _ if token == "key" || token.ends_with("-key") => Argument::new(Kind::Key(token)),
            _ => Argument::new(Kind::Value(token)),
        };
        argument.is_optional |= token == "[";
        argument.is_repeated |= tokens.next_if_eq(&"...").is_some();
        arguments.push(argument);
    }
    arguments
}

/// Parses the text after an opening bracket, including the closing bracket.
fn parse_alternatives(tokens: &mut Peekable<impl Iterator<Item = &'static str>>) -> Argument {
    let mut alternatives = Vec::new();
    loop {
        alternatives.push(Argument::combine(parse_sequence(tokens), Kind::Sequence));
        if tokens.next() != Some("|") {
            return Argument::combine(alternatives, Kind::OneOf);
        }
    }
}
