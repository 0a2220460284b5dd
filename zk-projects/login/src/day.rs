//! Dates as numbers of 16 bits.

use std::str::FromStr;

/// Days from 1 March 1900 to 1 January 1970.
const UNIX_EPOCH: u64 = 25_508;
const SECONDS_PER_DAY: u64 = 86_400;
const DAYS_IN_FOUR_YEARS: u32 = 1_461;

/// A date from 1 March 1900 to 4 August 2079, as the number of days since the first one.
///
/// In this module a year begins in March, so that it ends with its leap day. Within this range,
/// every fourth year has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub u16);

/// The error for a text that is not a [`Day`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a date from 1900-03-01 to 2079-08-04, such as 2001-05-14")]
pub struct DayError;

impl Day {
    /// Returns the day in UTC of a time in seconds since 1970, or `None` if it is too late.
    #[must_use]
    pub fn from_timestamp(seconds: u64) -> Option<Self> {
        u16::try_from(seconds / SECONDS_PER_DAY + UNIX_EPOCH)
            .ok()
            .map(Self)
    }

    /// Returns the last day of birth of a person who is `age` years old on this day, or `None` if
    /// it is before 1900. In a year without 29 February, a person who was born on that day
    /// becomes older on 1 March.
    #[must_use]
    pub fn born_until(self, age: u8) -> Option<Self> {
        let today = u32::from(self.0);
        // The inverse of `first_of_year`: the last year that begins on or before this day.
        let year = (4 * today + 3) / DAYS_IN_FOUR_YEARS;
        let birth_year = year.checked_sub(age.into())?;

        // 29 February becomes 28 February if the year of birth has no leap day.
        let same_day = first_of_year(birth_year) + today - first_of_year(year);
        let day = same_day.min(first_of_year(birth_year + 1) - 1);
        u16::try_from(day).ok().map(Self)
    }
}

/// Returns the number of 1 March of the year `1900 + year`.
fn first_of_year(year: u32) -> u32 {
    year * DAYS_IN_FOUR_YEARS / 4
}

impl FromStr for Day {
    type Err = DayError;

    fn from_str(text: &str) -> Result<Self, DayError> {
        let parts: Result<Vec<u16>, _> = text.split('-').map(str::parse).collect();
        let Ok(&[year, month @ 1..=12, day @ 1..=31]) = parts.as_deref() else {
            return Err(DayError);
        };

        // January and February are the months 10 and 11 of the year before.
        let year = u32::from(year).checked_sub(if month < 3 { 1901 } else { 1900 });
        let year = year.ok_or(DayError)?;
        let month = (u32::from(month) + 9) % 12;

        // From March on, each five months have 153 days.
        let first_of_month = |month: u32| first_of_year(year) + (153 * month + 2) / 5;
        let number = first_of_month(month) + u32::from(day) - 1;
        // Refuse a day after the end of its month. February ends where the next year begins.
        if number >= first_of_month(month + 1).min(first_of_year(year + 1)) {
            return Err(DayError);
        }
        u16::try_from(number).map(Self).map_err(|_| DayError)
    }
}
