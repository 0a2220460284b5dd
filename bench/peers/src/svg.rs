//! The frame that all plots share.

/// Returns an SVG image with `shapes` on a white background. The sizes are in pixels.
pub(crate) fn image(width: f64, height: f64, shapes: &[String]) -> String {
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="13">
<rect width="{width}" height="{height}" fill="white"/>
{}
</svg>
"#,
        shapes.join("\n")
    )
}
