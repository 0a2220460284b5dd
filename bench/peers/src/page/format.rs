//! Numbers as the page shows them.

/// The unit of a figure.
#[derive(Debug, Clone, Copy)]
pub(super) enum Unit {
    /// A rate. This is the only unit for which more is better.
    PerSecond,
    Seconds,
    Bytes,
    /// A share between 0 and 1.
    Share,
    Count,
}

impl Unit {
    /// Returns the unit with which the name of `figure` ends.
    pub(super) fn of(figure: &str) -> Self {
        let endings = [
            ("_per_s", Self::PerSecond),
            ("_s", Self::Seconds),
            ("_bytes", Self::Bytes),
            ("_conflicts", Self::Share),
        ];
        let found = endings.iter().find(|(ending, _)| figure.ends_with(ending));
        found.map_or(Self::Count, |(_, unit)| *unit)
    }

    /// Returns `value` with the largest multiple of this unit that it reaches.
    pub(super) fn format(self, value: f64) -> String {
        let multiples: &[(f64, &str)] = match self {
            Self::PerSecond => &[(1.0, "/s"), (1e3, " k/s")],
            Self::Seconds => &[(1e-6, " µs"), (1e-3, " ms"), (1.0, " s")],
            Self::Bytes => &[(1024.0 * 1024.0, " MiB")],
            Self::Share => &[(0.01, " %")],
            Self::Count => &[(1.0, "")],
        };
        let reached = multiples.iter().rfind(|(size, _)| value >= *size);
        let (size, symbol) = reached.unwrap_or(&multiples[0]);
        format!("{}{symbol}", two_digits(value / size))
    }
}

/// Returns a ratio, such as "0.50×".
pub(super) fn factor(ratio: f64) -> String {
    format!("{}×", two_digits(ratio))
}

/// Rounds to a whole number, or to two digits if these are more exact.
fn two_digits(value: f64) -> String {
    match value {
        0.0 | 9.95.. => format!("{value:.0}"),
        0.995.. => format!("{value:.1}"),
        0.0995.. => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_shown_in_the_unit_of_their_names() {
        let cases = [
            ("get_per_s", 612.4, "612/s"),
            ("get_per_s", 1_234_567.0, "1235 k/s"),
            ("get_s", 0.000_000_5, "0.50 µs"),
            ("restart_s", 9.97, "10 s"),
            ("memory_bytes", 3_145_728.0, "3.0 MiB"),
            ("put_conflicts", 0.26, "26 %"),
            ("get_reads", 0.0, "0"),
        ];
        for (figure, value, text) in cases {
            assert_eq!(Unit::of(figure).format(value), text);
        }
    }
}
