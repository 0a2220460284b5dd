//! Draws the table of the circuit as an SVG image.

use crate::circuit::WIDTHS;
use crate::layout::{Hash, Layout, rounds};

const NAMES: [&str; 16] = [
    "s0", "s1", "s2", "s3", "s4", "c0", "c1", "c2", "c3", "c4", "full", "w2", "w3", "w5", "link",
    "public",
];
/// Indices in [`NAMES`].
const CONSTANTS: usize = 5;
const FULL: usize = 10;
const SELECTORS: usize = 11;
const LINK: usize = 14;
const PUBLIC: usize = 15;

/// Sizes in pixels.
const LEFT: usize = 190;
const TOP: usize = 56;
const CELL_WIDTH: usize = 42;
const CELL_HEIGHT: usize = 2;

const ADVICE: &str = "#7fb2e5";
const FIXED: &str = "#b8b8b8";
const SELECTOR: &str = "#63b179";
const RESULT: &str = "#d6342c";
const INSTANCE: &str = "#e8a317";

const LEGEND: [(&str, &str); 5] = [
    (ADVICE, "advice: state"),
    (RESULT, "advice: hash"),
    (FIXED, "fixed: constants"),
    (SELECTOR, "fixed: selectors"),
    (INSTANCE, "instance"),
];

fn rectangle(x: usize, y: usize, width: usize, height: usize, color: &str) -> String {
    format!(r#"<rect x="{x}" y="{y}" width="{width}" height="{height}" fill="{color}"/>"#)
}

fn text(x: usize, y: usize, anchor: &str, content: &str) -> String {
    format!(r#"<text x="{x}" y="{y}" text-anchor="{anchor}">{content}</text>"#)
}

/// Draws `rows` cells of a column, from the row `first` down.
fn cells(column: usize, first: usize, rows: usize, color: &str) -> String {
    let x = LEFT + column * CELL_WIDTH;
    let y = TOP + first * CELL_HEIGHT;
    rectangle(x, y, CELL_WIDTH - 3, rows * CELL_HEIGHT, color)
}

/// Draws the cells of one hash that can be different from 0.
fn draw_hash(shapes: &mut Vec<String>, hash: &Hash, name: &str) {
    let count = hash.result - hash.first;
    shapes.extend((0..hash.width).map(|i| cells(i, hash.first, count + 1, ADVICE)));
    shapes.push(cells(0, hash.result, 1, RESULT));

    shapes.push(cells(CONSTANTS, hash.first, count, FIXED));
    let selector = WIDTHS.iter().take_while(|w| **w != hash.width).count();
    shapes.push(cells(SELECTORS + selector, hash.first, count, SELECTOR));
    let rounds = (hash.first..).zip(rounds(hash.width));
    for (row, _) in rounds.filter(|(_, round)| round.full) {
        shapes.push(cells(FULL, row, 1, SELECTOR));
        shapes.extend((1..hash.width).map(|i| cells(CONSTANTS + i, row, 1, FIXED)));
    }

    let middle = TOP + (hash.first + count / 2) * CELL_HEIGHT;
    shapes.push(text(LEFT - 12, middle, "end", name));
    let rows = format!("rows {} to {}", hash.first, hash.result);
    shapes.push(text(LEFT - 12, middle + 16, "end", &rows));
}

/// Returns the image of a layout: one stripe for each column, with the cells that are used.
#[must_use]
pub fn svg(layout: &Layout) -> String {
    let width = LEFT + NAMES.len() * CELL_WIDTH + 10;
    let height = TOP + layout.rows() * CELL_HEIGHT + 10;
    let mut shapes = vec![rectangle(0, 0, width, height, "white")];

    for (i, (color, meaning)) in LEGEND.into_iter().enumerate() {
        let x = LEFT + i * 140;
        shapes.push(rectangle(x, 8, 12, 12, color));
        shapes.push(text(x + 17, 19, "start", meaning));
    }

    for (column, name) in NAMES.into_iter().enumerate() {
        let middle = LEFT + column * CELL_WIDTH + CELL_WIDTH / 2 - 1;
        shapes.push(text(middle, TOP - 8, "middle", name));
        shapes.push(cells(column, 0, layout.rows(), "#f5f5f5"));
    }

    draw_hash(&mut shapes, &layout.leaf, "leaf = P1(secret)");
    for (number, level) in (1..).zip(&layout.levels) {
        draw_hash(
            &mut shapes,
            level,
            &format!("level {number} = P4(children)"),
        );
        shapes.push(cells(LINK, level.first - 1, 1, SELECTOR));
    }
    draw_hash(
        &mut shapes,
        &layout.nullifier,
        "nullifier = P2(secret, scope)",
    );
    shapes.push(cells(PUBLIC, 0, 4, INSTANCE));

    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="12">
{}
</svg>
"#,
        shapes.join("\n")
    )
}
