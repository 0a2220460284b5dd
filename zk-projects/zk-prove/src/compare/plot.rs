//! A dot plot with a logarithmic axis, as an SVG image.

/// Sizes in pixels.
const WIDTH: f64 = 720.0;
const LEFT: f64 = 140.0;
const AXIS_WIDTH: f64 = 500.0;
const TOP: f64 = 36.0;
const ROW: f64 = 26.0;

/// Draws one dot for each name and positive value. `format` writes a value with its unit.
pub(super) fn svg(title: &str, values: &[(&str, f64)], format: fn(f64) -> String) -> String {
    let exponents = || values.iter().map(|(_, value)| value.log10());
    let low = exponents().fold(f64::MAX, f64::min).floor();
    let high = exponents().fold(low, f64::max).floor() + 1.0;
    let position = |exponent: f64| (LEFT + (exponent - low) / (high - low) * AXIS_WIDTH).round();
    let bottom = TOP + ROW * values.len() as f64;
    let height = bottom + 28.0;

    let mut shapes = vec![
        format!(r#"<rect width="{WIDTH}" height="{height}" fill="white"/>"#),
        format!(r#"<text x="8" y="20" font-weight="bold">{title} (logarithmic scale)</text>"#),
    ];
    for exponent in low as i32..=high as i32 {
        let x = position(exponent.into());
        let y = bottom + 18.0;
        let label = format(10f64.powi(exponent));
        shapes.push(format!(
            r##"<path d="M{x} {TOP}V{bottom}" stroke="#ddd"/><text x="{x}" y="{y}" text-anchor="middle" fill="#666">{label}</text>"##
        ));
    }

    for (row, (name, value)) in values.iter().enumerate() {
        let x = position(value.log10());
        let y = TOP + ROW * (row as f64 + 0.5);
        let label = format(*value);
        shapes.push(format!(
            r##"<text x="8" y="{y}" dy="4">{name}</text><path d="M{LEFT} {y}H{x}" stroke="#bbb" stroke-dasharray="2 3"/><circle cx="{x}" cy="{y}" r="6" fill="#2b6cb0"/><text x="{x}" y="{y}" dx="11" dy="4">{label}</text>"##
        ));
    }

    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" font-family="sans-serif" font-size="13">
{}
</svg>
"#,
        shapes.join("\n")
    )
}
