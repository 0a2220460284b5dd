//! Reads `costs.txt` of the crate `commands`, which describes its own format. The cost test and the
//! benchmark `cliffs` share these scenarios.

const BENCHMARK_ONLY: &str = "# Only the benchmark runs the rest.";

/// The growth of a cost with the size of the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// There is no such cost.
    Zero,
    /// Constant or logarithmic.
    Constant,
    /// Linear, up to a logarithmic factor.
    Linear,
}

/// A measured command.
#[derive(Debug)]
pub struct Case {
    /// The order of the time that Redis documents.
    pub time: Order,
    /// The order of the written bytes.
    pub changes: Order,
    /// The template of the command, for [`expand`].
    pub command: String,
    /// The template of a command that runs once before, and is not measured.
    pub preparation: Option<String>,
    /// True if a repetition on the same keys would do different work.
    pub runs_once: bool,
    /// True if the case needs a server.
    pub is_benchmark_only: bool,
}

/// A key on which cases work.
#[derive(Debug)]
pub struct Key {
    /// The name, as it appears in the cases.
    pub name: String,
    /// The template of the commands that create the key.
    pub creation: String,
}

/// The contents of `costs.txt`.
#[derive(Debug, Default)]
pub struct Scenarios {
    /// The keys that exist before each case.
    pub keys: Vec<Key>,
    /// The cases, in the order of the file.
    pub cases: Vec<Case>,
}

impl Scenarios {
    /// Reads the file at run time, so that a change of it needs no build.
    ///
    /// # Panics
    /// Panics if the file is missing or has an invalid line.
    pub fn read() -> Self {
        let path = crate::root().join("rust-projects/lib/redis/commands/tests/costs.txt");
        let text = std::fs::read_to_string(path).expect("the scenarios are readable");

        let mut scenarios = Self::default();
        let mut is_benchmark_only = false;
        for line in text.lines() {
            match Vec::from_iter(line.splitn(3, ' '))[..] {
                ["" | "#", ..] => is_benchmark_only |= line == BENCHMARK_ONLY,
                ["key", name, creation] => scenarios.keys.push(Key {
                    name: name.into(),
                    creation: creation.into(),
                }),
                [time, changes, rest] => {
                    let (command, mark) = rest.split_once(" -- ").unwrap_or((rest, ""));
                    scenarios.cases.push(Case {
                        time: order(time),
                        changes: order(changes),
                        command: command.into(),
                        preparation: mark.strip_prefix("after ").map(String::from),
                        runs_once: mark == "once",
                        is_benchmark_only,
                    });
                }
                _ => panic!("invalid line: {line}"),
            }
        }
        scenarios
    }
}

/// Returns the arguments of each command in `template`, for keys with `len` elements. `repetition`
/// counts from 0.
///
/// # Panics
/// Panics if a brace is not closed.
pub fn expand(template: &str, len: usize, repetition: usize) -> Vec<Vec<String>> {
    /// A prime, so that `{some}` reaches every element before it repeats.
    const STRIDE: usize = 7919;

    let mut text = template
        .replace("{long}", &"x".repeat(300))
        .replace("\\n", "\n");
    for (name, number) in [
        ("{half}", len / 2),
        ("{last}", len),
        ("{some}", (len / 2 - 1 + repetition * STRIDE) % len + 1),
        ("{next}", repetition + 1),
        ("{new}", len + repetition + 1),
    ] {
        text = text.replace(name, &number.to_string());
    }

    for (opening, step) in [("{all:", 1), ("{many:", 2)] {
        if let Some((before, rest)) = text.split_once(opening) {
            let (item, after) = rest.split_once('}').expect("the brace is closed");
            let numbers = (1..=len).step_by(step);
            let items = numbers.map(|number| item.replace('#', &number.to_string()));
            text = [before, &String::from_iter(items), after].concat();
        }
    }
    text.split(" ; ").map(split_arguments).collect()
}

/// Splits `command` at blanks, except between single quotes.
pub(crate) fn split_arguments(command: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    for (index, part) in command.split('\'').enumerate() {
        if index % 2 == 1 {
            arguments.push(part.to_owned());
        } else {
            arguments.extend(part.split_ascii_whitespace().map(String::from));
        }
    }
    arguments
}

fn order(symbol: &str) -> Order {
    match symbol {
        "0" => Order::Zero,
        "1" => Order::Constant,
        "N" => Order::Linear,
        _ => panic!("{symbol} is not an order"),
    }
}
