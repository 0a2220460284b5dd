//! A bar chart of leads and losses, as an SVG image.
//!
//! The bars begin at a common line, which means "equal". Their lengths are logarithms, so "twice as
//! good" goes as far to the right as "half as good" goes to the left.

use super::format;

/// Sizes in pixels.
const WIDTH: f64 = 820.0;
const LABELS_END: f64 = 410.0;
const BARS_START: f64 = 470.0;
const BARS_END: f64 = 760.0;
const TOP: f64 = 34.0;
const ROW_HEIGHT: f64 = 24.0;
const BAR_HEIGHT: f64 = 16.0;
const GAP: f64 = 6.0;

const LEAD_COLOUR: &str = "#2b6cb0";
const LOSS_COLOUR: &str = "#c05621";

/// One comparison.
pub(super) struct Bar {
    pub(super) label: String,
    /// The factor by which we are better than the peer. Below 1, we are worse.
    pub(super) lead: f64,
}

/// Draws the bars from top to bottom.
pub(super) fn svg(bars: &[Bar]) -> String {
    // Both sides have room for at least a factor of two.
    let logarithms = || bars.iter().map(|bar| bar.lead.log2());
    let lowest = logarithms().fold(-1.0, f64::min);
    let highest = logarithms().fold(1.0, f64::max);
    let pixels_per_doubling = (BARS_END - BARS_START) / (highest - lowest);
    let x = |lead: f64| (BARS_START + (lead.log2() - lowest) * pixels_per_doubling).round();

    let equal = x(1.0);
    let height = TOP + bars.len() as f64 * ROW_HEIGHT + GAP;
    let mut shapes = vec![
        format!(
            r#"<text x="{equal}" y="20" dx="-{GAP}" text-anchor="end" font-weight="bold" fill="{LOSS_COLOUR}">keyproof is worse</text>"#
        ),
        format!(
            r#"<text x="{equal}" y="20" dx="{GAP}" font-weight="bold" fill="{LEAD_COLOUR}">is better</text>"#
        ),
    ];

    for (row, Bar { label, lead }) in bars.iter().enumerate() {
        let top = TOP + row as f64 * ROW_HEIGHT;
        let baseline = top + BAR_HEIGHT - 3.0;
        let end = x(*lead);
        let factor = format::factor(*lead);
        let (colour, anchor, gap) = if *lead >= 1.0 {
            (LEAD_COLOUR, "start", GAP)
        } else {
            (LOSS_COLOUR, "end", -GAP)
        };

        shapes.extend([
            format!(r#"<text x="{LABELS_END}" y="{baseline}" text-anchor="end">{label}</text>"#),
            format!(r#"<path d="M{equal} {top}H{end}v{BAR_HEIGHT}H{equal}" fill="{colour}"/>"#),
            format!(
                r#"<text x="{end}" y="{baseline}" dx="{gap}" text-anchor="{anchor}">{factor}</text>"#
            ),
        ]);
    }
    shapes.push(format!(
        r##"<path d="M{equal} {GAP}V{height}" stroke="#444"/>"##
    ));

    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" font-family="sans-serif" font-size="13">
<rect width="{WIDTH}" height="{height}" fill="white"/>
{}
</svg>
"#,
        shapes.join("\n")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_factors_have_equal_lengths_on_both_sides() {
        let bar = |lead| Bar {
            label: String::new(),
            lead,
        };
        let image = svg(&[bar(4.0), bar(0.25)]);
        assert!(image.contains("M615 34H760"), "{image}");
        assert!(image.contains("M615 58H470"), "{image}");
    }
}
