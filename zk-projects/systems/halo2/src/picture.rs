//! Draws the table of the circuit as an SVG image.

use crate::circuit::WIDTHS;
use crate::keys::PUBLIC_INPUTS;
use crate::layout::{Hash, Layout, rounds};

const COLUMN_NAMES: [&str; 16] = [
    "s0", "s1", "s2", "s3", "s4", "c0", "c1", "c2", "c3", "c4", "full", "w2", "w3", "w5", "link",
    "public",
];
/// Indices in [`COLUMN_NAMES`].
const FIRST_CONSTANT: usize = 5;
const FULL_COLUMN: usize = 10;
const FIRST_SELECTOR: usize = 11;
const LINK_COLUMN: usize = 14;
const PUBLIC_COLUMN: usize = 15;

/// Sizes in pixels.
const LEFT: usize = 190;
const TOP: usize = 56;
const CELL_WIDTH: usize = 42;
const CELL_HEIGHT: usize = 2;

const ADVICE_COLOR: &str = "#7fb2e5";
const FIXED_COLOR: &str = "#b8b8b8";
const SELECTOR_COLOR: &str = "#63b179";
const RESULT_COLOR: &str = "#d6342c";
const INSTANCE_COLOR: &str = "#e8a317";

const LEGEND: [(&str, &str); 5] = [
    (ADVICE_COLOR, "advice: state"),
    (RESULT_COLOR, "advice: hash"),
    (FIXED_COLOR, "fixed: constants"),
    (SELECTOR_COLOR, "fixed: selectors"),
    (INSTANCE_COLOR, "instance"),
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
    shapes.extend((0..hash.width).map(|i| cells(i, hash.first, count + 1, ADVICE_COLOR)));
    shapes.push(cells(0, hash.result, 1, RESULT_COLOR));

    shapes.push(cells(FIRST_CONSTANT, hash.first, count, FIXED_COLOR));
    let selector = WIDTHS.iter().take_while(|w| **w != hash.width).count();
    shapes.push(cells(
        FIRST_SELECTOR + selector,
        hash.first,
        count,
        SELECTOR_COLOR,
    ));
    let rounds = (hash.first..).zip(rounds(hash.width));
    for (row, _) in rounds.filter(|(_, round)| round.full) {
        shapes.push(cells(FULL_COLUMN, row, 1, SELECTOR_COLOR));
        shapes.extend((1..hash.width).map(|i| cells(FIRST_CONSTANT + i, row, 1, FIXED_COLOR)));
    }

    let middle = TOP + (hash.first + count / 2) * CELL_HEIGHT;
    shapes.push(text(LEFT - 12, middle, "end", name));
    let rows = format!("rows {} to {}", hash.first, hash.result);
    shapes.push(text(LEFT - 12, middle + 16, "end", &rows));
}

/// Returns the image of a layout: one stripe for each column, with the cells that are used.
#[must_use]
pub fn svg(layout: &Layout) -> String {
    let width = LEFT + COLUMN_NAMES.len() * CELL_WIDTH + 10;
    let height = TOP + layout.rows() * CELL_HEIGHT + 10;
    let mut shapes = vec![rectangle(0, 0, width, height, "white")];

    for (i, (color, meaning)) in LEGEND.into_iter().enumerate() {
        let x = LEFT + i * 140;
        shapes.push(rectangle(x, 8, 12, 12, color));
        shapes.push(text(x + 17, 19, "start", meaning));
    }

    for (column, name) in COLUMN_NAMES.into_iter().enumerate() {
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
        shapes.push(cells(LINK_COLUMN, level.first - 1, 1, SELECTOR_COLOR));
    }
    draw_hash(
        &mut shapes,
        &layout.nullifier,
        "nullifier = P2(secret, scope)",
    );
    shapes.push(cells(PUBLIC_COLUMN, 0, PUBLIC_INPUTS.len(), INSTANCE_COLOR));

    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="12">
{}
</svg>
"#,
        shapes.join("\n")
    )
}
