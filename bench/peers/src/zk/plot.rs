//! A line chart with two logarithmic axes, as an SVG image.

/// Sizes in pixels.
const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 400.0;
const LEFT: f64 = 60.0;
const RIGHT: f64 = 620.0;
const TOP: f64 = 40.0;
const BOTTOM: f64 = 350.0;
const TEXT_HEIGHT: f64 = 14.0;

const COLOURS: [&str; 4] = ["#2b6cb0", "#c05621", "#2f855a", "#6b46c1"];

/// The results of one prover.
pub(super) struct Line {
    pub(super) name: &'static str,
    /// The binary logarithm of the number of constraints, and a positive value.
    pub(super) points: Vec<(u32, f64)>,
}

/// Draws the lines, each with its name at its end.
pub(super) fn svg(title: &str, lines: &[Line]) -> String {
    let points = || lines.iter().flat_map(|line| &line.points);
    let sizes = || points().map(|(log2, _)| *log2);
    let first = sizes().min().unwrap_or(0);
    let last = sizes().max().unwrap_or(0);
    let exponents = || points().map(|(_, value)| value.log10());
    let low = exponents().fold(f64::MAX, f64::min).floor();
    let high = exponents().fold(low, f64::max).floor() + 1.0;

    // Convert the logarithms to pixels.
    let step = (RIGHT - LEFT) / f64::from((last - first).max(1));
    let x = |log2: u32| (LEFT + f64::from(log2 - first) * step).round();
    let y = |exponent: f64| (BOTTOM - (exponent - low) / (high - low) * (BOTTOM - TOP)).round();

    let mut shapes = vec![
        format!(r#"<text x="8" y="20" font-weight="bold">{title} (logarithmic scales)</text>"#),
        format!(r#"<text x="{RIGHT}" y="{BOTTOM}" dy="42" text-anchor="end">constraints</text>"#),
    ];
    for exponent in low as i32..=high as i32 {
        let y = y(exponent.into());
        let label = 10_f64.powi(exponent);
        shapes.push(format!(
            r##"<path d="M{LEFT} {y}H{RIGHT}" stroke="#ddd"/><text x="{LEFT}" y="{y}" dx="-8" dy="4" text-anchor="end">{label}</text>"##
        ));
    }
    for log2 in first..=last {
        let x = x(log2);
        shapes.push(format!(
            r#"<text x="{x}" y="{BOTTOM}" dy="22" text-anchor="middle">2<tspan dy="-5" font-size="10">{log2}</tspan></text>"#
        ));
    }

    let mut names: Vec<(f64, f64)> = Vec::new();
    for (Line { name, points }, colour) in lines.iter().zip(COLOURS.iter().cycle()) {
        let to_pixels = |(log2, value): &(u32, f64)| (x(*log2), y(value.log10()));
        let mut corners = String::new();
        for (x, y) in points.iter().map(to_pixels) {
            corners += &format!("{x},{y} ");
            shapes.push(format!(
                r#"<circle cx="{x}" cy="{y}" r="4" fill="{colour}"/>"#
            ));
        }

        let Some((x, mut y)) = points.last().map(to_pixels) else {
            continue;
        };
        // Move the name below the earlier names that it would cover.
        while let Some((_, other_y)) = names
            .iter()
            .find(|(other_x, other_y)| *other_x == x && (other_y - y).abs() < TEXT_HEIGHT)
        {
            y = other_y + TEXT_HEIGHT;
        }
        names.push((x, y));
        shapes.push(format!(
            r#"<polyline points="{corners}" fill="none" stroke="{colour}" stroke-width="2"/><text x="{x}" y="{y}" dx="9" dy="4" fill="{colour}">{name}</text>"#
        ));
    }

    crate::svg::image(WIDTH, HEIGHT, &shapes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_factors_have_equal_distances() {
        let points = vec![(14, 1.0), (15, 10.0), (16, 100.0), (18, 1000.0)];
        let image = svg("Time", &[Line { name: "a", points }]);
        assert!(image.contains("60,350 200,273 340,195 620,118 "), "{image}");
    }
}
