//! A line chart with two logarithmic axes, as an SVG image.

use std::path::Path;

use plotters::prelude::*;

use crate::error::Result;

const COLOURS: [RGBColor; 4] = [
    RGBColor(43, 108, 176),
    RGBColor(192, 86, 33),
    RGBColor(47, 133, 90),
    RGBColor(107, 70, 193),
];

/// The results of one prover.
pub(super) struct Line {
    pub(super) name: &'static str,
    /// The binary logarithm of the number of constraints, and a positive value.
    pub(super) points: Vec<(u32, f64)>,
}

/// Draws the lines with a legend into the file at `path`.
pub(super) fn draw(path: &Path, title: &str, lines: &[Line]) -> Result<()> {
    let points = || lines.iter().flat_map(|line| &line.points);
    let first = points().map(|(log2, _)| *log2).min().unwrap_or(0);
    let last = points().map(|(log2, _)| *log2).fold(first + 1, u32::max);
    let low = points()
        .map(|(_, value)| *value)
        .reduce(f64::min)
        .unwrap_or(1.0);
    let high = points().map(|(_, value)| *value).fold(low, f64::max);

    let image = SVGBackend::new(path, (720, 400)).into_drawing_area();
    image.fill(&WHITE)?;
    let mut chart = ChartBuilder::on(&image)
        .caption(format!("{title} (logarithmic scales)"), ("sans-serif", 18))
        .margin(20)
        .set_left_and_bottom_label_area_size(45)
        .build_cartesian_2d(first..last, (low / 3.0..high * 3.0).log_scale())?;
    chart
        .configure_mesh()
        .x_desc("constraints")
        .x_label_formatter(&|log2| format!("2^{log2}"))
        .draw()?;

    for (Line { name, points }, colour) in lines.iter().zip(COLOURS.iter().cycle()) {
        let style = colour.filled().stroke_width(2);
        chart
            .draw_series(LineSeries::new(points.clone(), style).point_size(4))?
            .label(*name)
            .legend(move |(x, y)| Circle::new((x + 10, y), 4, style));
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE)
        .draw()?;
    Ok(image.present()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_measurement_is_drawn_with_its_name() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let line = Line {
            name: "gnark",
            points: vec![(14, 0.5)],
        };
        draw(file.path(), "Time", &[line]).unwrap();

        let image = std::fs::read_to_string(file.path()).unwrap();
        assert!(image.contains("gnark") && image.contains("2^14"), "{image}");
    }
}
