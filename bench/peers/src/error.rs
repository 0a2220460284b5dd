//! The errors of the measurements.

use std::fmt::Display;

/// The error of a measurement, with a message for the user.
pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// The result of a measurement.
pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Returns a function for `map_err` that makes the message "cannot ACTION: ERROR".
pub(crate) fn cannot<E: Display>(action: impl Display) -> impl FnOnce(E) -> Error {
    move |error| format!("cannot {action}: {error}").into()
}

/// Returns the error for a measurement with a wrong result.
pub(crate) fn wrong(result: impl Display) -> Error {
    format!("{result}: the result is wrong, so the measurement does not count").into()
}
