//! The content of the page, and its two formats.

use super::measure::Costs;
use super::systems::Contract;
use super::{Comparison, Row, plot};

/// Directory of the plots, beside a page in Markdown.
pub(super) const PLOTS: &str = "plots";

const TITLE: &str = "Proof systems compared";

const STATEMENT: &str = "Groth16, Circom, Noir and Halo2 prove the `merkle` statement on the same \
    random input: a member of a Merkle tree with 2^32 leaves sends a message anonymously. RISC \
    Zero proves a much smaller statement, knowledge of a 32-byte SHA-256 preimage, because the \
    tree's hash function, Poseidon over BN254, would be far too slow on its 32-bit virtual \
    machine.";

const METHOD: &str = "Each command ran in its own process. A separate process accepted every \
    proof, and rejected it with a modified public input. Proving time includes witness generation \
    and one verification, but not key loading. CPU time and memory cover the whole command. Gas is \
    for a transaction that only verifies, including the base cost of 21,000.";

const KEYS: &str = "Setup times are for development keys; a ceremony takes longer. Halo2 stores \
    only the powers of tau, and derives its keys on loading. Line counts cover the circuit's \
    source but not its libraries: Poseidon for Groth16, Circom and Noir, the Merkle path for \
    Groth16 and Circom, and SHA-256 for RISC Zero. Halo2's count includes Poseidon. snarkjs gets \
    its key from `zk-prove setup`, and its loading time includes starting threads and compiling \
    its field arithmetic.";

const CHOICES: [&str; 5] = [
    "Choose Groth16 if a contract verifies many proofs for a stable circuit. It has the smallest \
     proofs and the lowest gas cost, but every change to the circuit needs a new trusted setup.",
    "Choose Circom for its circuit libraries, or for control over each constraint. This toolkit \
     and snarkjs prove with the same keys. The compiler accepts underconstrained circuits, so run \
     `zk-prove audit`.",
    "Choose Noir to write a program instead of constraints, leaving the constraint count to the \
     compiler. Its backend here is Groth16, so proof size, gas and setup are the same.",
    "Choose Halo2 if you have many circuits or change them often, since one `.ptau` file serves \
     them all. Its PLONKish arithmetization, with custom gates and lookups, makes some \
     computations much cheaper than R1CS, but circuits are harder to write, and proofs are larger \
     and cost more gas.",
    "Choose a zkVM (RISC Zero) to prove existing Rust code, or to avoid a trusted setup. Its STARK \
     proofs rely on hash functions rather than elliptic curves, but take much longer to generate \
     and run to hundreds of kilobytes. In the version used here, they can leak information about \
     the input.",
];

const TRADE_OFFS: [&str; 3] = [
    "Gas and assumptions. Groth16 and Halo2 with KZG commitments are cheap to verify on-chain \
     because Ethereum has a pairing precompile. Both rely on BN254, which has about 100 bits of \
     security and is not post-quantum secure. A STARK uses FRI, which needs only a hash function, \
     but its calldata alone would cost millions of gas. STARKs are therefore often wrapped in a \
     Groth16 proof, which reintroduces the curve and the trusted setup.",
    "Trusted setup and transparency. Groth16's setup is circuit-specific, while Halo2 with KZG has \
     a universal setup: one ceremony for all circuits. In both, the contributors can forge proofs \
     if they all collude. A STARK is transparent, meaning that its setup involves no secret. In \
     these tables, weaker trust assumptions come with larger proofs.",
    "Language and proof system. arkworks, Circom and Noir are frontends to the same Groth16 \
     backend here, so they share its proof size, gas cost and trust assumptions. The frontend \
     determines how easy it is to omit a constraint, and how fast witness generation is.",
];

/// A part of the page. In texts, backticks enclose code.
pub(super) enum Block {
    Heading(&'static str),
    Paragraph(String),
    /// The first row contains the headings.
    Table(Vec<Vec<String>>),
    Plot {
        name: &'static str,
        title: &'static str,
        svg: String,
    },
}

/// A column of a table: its heading, and the text of a cell.
type Column = (&'static str, fn(&Row) -> String);

const PROVE: Column = ("prove", |row| cell(row.costs.proving_ms, time));
const MEMORY: Column = ("memory", |row| cell(row.costs.memory_bytes, bytes));
const PROOF: Column = ("proof", |row| cell(row.costs.proof_bytes, bytes));
const VERIFY: Column = ("verify", |row| cell(row.costs.verifying_ms, time));
const GAS: Column = ("gas", |row| on_chain(row, row.costs.gas, count));

const PROOF_COLUMNS: [Column; 7] = [
    PROVE,
    ("CPU time", |row| cell(row.costs.processor_ms, time)),
    MEMORY,
    PROOF,
    VERIFY,
    GAS,
    ("contract", |row| {
        on_chain(row, row.costs.contract_bytes, bytes)
    }),
];

const KEY_COLUMNS: [Column; 7] = [
    ("trusted setup", |row| row.system.trust.to_owned()),
    ("setup", |row| of_key(row, row.costs.setup_ms, time)),
    ("load key", |row| of_key(row, row.costs.loading_ms, time)),
    ("proving key", |row| {
        of_key(row, row.costs.proving_key_bytes, bytes)
    }),
    ("verifying key", |row| {
        of_key(row, row.costs.verifying_key_bytes, bytes)
    }),
    ("lines", |row| row.system.lines.to_string()),
    ("library", |row| row.system.library.to_owned()),
];

fn cell(value: Option<f64>, format: fn(f64) -> String) -> String {
    value.map_or_else(|| "unknown".to_owned(), format)
}

fn of_key(row: &Row, value: Option<f64>, format: fn(f64) -> String) -> String {
    if row.system.has_keys {
        cell(value, format)
    } else {
        "no keys".to_owned()
    }
}

fn on_chain(row: &Row, value: Option<f64>, format: fn(f64) -> String) -> String {
    match (row.system.contract, value) {
        (Contract::None, _) => "no contract".to_owned(),
        (_, None) => "needs solc".to_owned(),
        (_, Some(value)) => format(value),
    }
}

/// Formats a value in the largest of `units` that fits. Each unit is 1000 times the previous one.
fn scaled(mut value: f64, units: &[&str]) -> String {
    let mut unit = 0;
    // From 999.5 on, the value would be printed as 1000.
    while value >= 999.5 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }

    let decimals = usize::from(value < 10.0);
    let digits = format!("{value:.decimals$}");
    format!("{} {}", digits.trim_end_matches(".0"), units[unit])
}

fn time(milliseconds: f64) -> String {
    scaled(milliseconds, &["ms", "s"])
}

fn bytes(bytes: f64) -> String {
    scaled(bytes, &["B", "kB", "MB", "GB"])
}

/// Formats a whole number with commas between the thousands.
fn count(number: f64) -> String {
    match number as u64 {
        small @ ..1000 => small.to_string(),
        large => format!("{},{:03}", count((large / 1000) as f64), large % 1000),
    }
}

fn table(rows: &[Row], columns: &[Column]) -> Vec<Vec<String>> {
    let system: Column = ("system", |row| row.system.name.clone());
    let columns = || [&system].into_iter().chain(columns);

    let mut table = vec![columns().map(|&(heading, _)| heading.to_owned()).collect()];
    for row in rows {
        table.push(columns().map(|(_, cell)| cell(row)).collect());
    }
    table
}

/// Returns the table for the terminal.
pub(super) fn summary(rows: &[Row]) -> Vec<Vec<String>> {
    table(rows, &[PROVE, MEMORY, PROOF, VERIFY, GAS])
}

/// Returns the content of the page.
pub(super) fn blocks(comparison: &Comparison<'_>) -> Vec<Block> {
    let rows = &comparison.rows;
    let text = |text: &str| Block::Paragraph(text.to_owned());
    let plot = |name, title, value: fn(&Costs) -> Option<f64>, format| {
        let known = rows.iter().filter_map(|row| {
            let value = value(&row.costs).filter(|value| *value > 0.0)?;
            Some((row.system.name.as_str(), value))
        });
        let known: Vec<_> = known.collect();
        if known.is_empty() {
            return None;
        }

        let svg = plot::svg(title, &known, format);
        Some(Block::Plot { name, title, svg })
    };

    let origin = format!(
        "`zk-prove compare` wrote this page. Machine: {}.",
        comparison.machine
    );
    let mut blocks = vec![text(&origin), text(STATEMENT)];
    if cfg!(debug_assertions) {
        blocks.push(text(
            "`zk-prove` was built without `--release`, so its times are too long.",
        ));
    }
    blocks.extend(comparison.missing.iter().map(|remedy| text(remedy)));

    blocks.push(Block::Heading("Cost of each proof"));
    blocks.extend([Block::Table(table(rows, &PROOF_COLUMNS)), text(METHOD)]);
    blocks.extend(plot(
        "time",
        "Time to prove",
        |costs| costs.proving_ms,
        time,
    ));
    blocks.extend(plot(
        "memory",
        "Memory to prove",
        |costs| costs.memory_bytes,
        bytes,
    ));
    blocks.extend(plot(
        "size",
        "Size of a proof",
        |costs| costs.proof_bytes,
        bytes,
    ));
    blocks.extend(plot("gas", "Gas to verify", |costs| costs.gas, count));

    blocks.push(Block::Heading("Cost of each circuit"));
    blocks.extend([Block::Table(table(rows, &KEY_COLUMNS)), text(KEYS)]);

    blocks.push(Block::Heading("Choose a system"));
    blocks.extend(CHOICES.map(text));
    blocks.push(Block::Heading("Summary of trade-offs"));
    blocks.extend(TRADE_OFFS.map(text));
    blocks
}

fn plot_file(name: &str) -> String {
    format!("{PLOTS}/systems-{name}.svg")
}

/// Returns the relative path and the content of each image to which [`markdown`] refers.
pub(super) fn plot_files(blocks: &[Block]) -> impl Iterator<Item = (String, &str)> {
    blocks.iter().filter_map(|block| match block {
        Block::Plot { name, svg, .. } => Some((plot_file(name), svg.as_str())),
        _ => None,
    })
}

pub(super) fn markdown(blocks: &[Block]) -> String {
    let render = |block: &Block| match block {
        Block::Heading(text) => format!("## {text}"),
        Block::Paragraph(text) => text.clone(),
        Block::Table(rows) => {
            let line = |row: &Vec<String>| format!("| {} |", row.join(" | "));
            let mut lines: Vec<String> = rows.iter().map(line).collect();
            lines.insert(1, format!("|---|{}", "---:|".repeat(rows[0].len() - 1)));
            lines.join("\n")
        }
        Block::Plot { name, title, .. } => format!("![{title}]({})", plot_file(name)),
    };

    let blocks: Vec<String> = blocks.iter().map(render).collect();
    format!("# {TITLE}\n\n{}\n", blocks.join("\n\n"))
}

pub(super) fn html(blocks: &[Block]) -> String {
    let render = |block: &Block| match block {
        Block::Heading(text) => element("h2", text),
        Block::Paragraph(text) => element("p", text),
        Block::Table(rows) => {
            let line = |(index, row): (usize, &Vec<String>)| {
                let tag = if index == 0 { "th" } else { "td" };
                let cells: String = row.iter().map(|cell| element(tag, cell)).collect();
                format!("<tr>{cells}</tr>\n")
            };
            let lines: String = rows.iter().enumerate().map(line).collect();
            format!("<table>\n{lines}</table>")
        }
        Block::Plot { svg, .. } => svg.clone(),
    };

    let body: Vec<String> = blocks.iter().map(render).collect();
    format!(
        include_str!("page.html"),
        title = TITLE,
        body = body.join("\n")
    )
}

/// Returns an HTML element with a text.
fn element(tag: &str, text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;");
    // Every second part is between backticks.
    let parts = escaped
        .split('`')
        .enumerate()
        .map(|(index, part)| match index % 2 {
            0 => part.to_owned(),
            _ => format!("<code>{part}</code>"),
        });
    format!("<{tag}>{}</{tag}>", parts.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_units_and_separators() {
        assert_eq!(
            [1.26, 46.4, 999.7, 43_210.0].map(time),
            ["1.3 ms", "46 ms", "1 s", "43 s"]
        );
        assert_eq!(
            [256.0, 1760.0, 1e8].map(bytes),
            ["256 B", "1.8 kB", "100 MB"]
        );
        assert_eq!([999.0, 1_002_003.0].map(count), ["999", "1,002,003"]);
    }

    #[test]
    fn html_is_escaped() {
        assert_eq!(
            element("p", "a `<b>` & c"),
            "<p>a <code>&lt;b></code> &amp; c</p>"
        );
    }
}
