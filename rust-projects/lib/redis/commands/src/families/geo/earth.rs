//! Points and areas on a sphere, and the scores that stand for points.
//!
//! As in Redis, a grid divides the longitudes and the latitudes into 2^26 steps each. The score of
//! a point interleaves the bits of its column and its row. So each square of 2^n by 2^n steps, a
//! *cell*, is one range of scores.

use std::collections::BTreeSet;
use std::f64::consts::FRAC_PI_2;
use std::ops::Range;

/// The radius that Redis uses, in metres.
const EARTH_RADIUS: f64 = 6_372_797.560_856;
const STEP_BITS: u32 = 26;
const STEPS: i64 = 1 << STEP_BITS;
/// A search reads at most this many cells in each direction.
const MAX_CELLS: i64 = 4;

/// A coordinate that ranges from `-limit` to `limit`, in degrees.
#[derive(Clone, Copy)]
struct Axis {
    limit: f64,
}

const LONGITUDE: Axis = Axis { limit: 180.0 };
/// The latitudes of the Web Mercator projection.
const LATITUDE: Axis = Axis {
    limit: 85.051_128_78,
};

impl Axis {
    /// Returns the step that contains `degrees`. The upper limit has a step of its own, [`STEPS`].
    fn step(self, degrees: f64) -> i64 {
        ((degrees + self.limit) / (2.0 * self.limit) * STEPS as f64).floor() as i64
    }

    fn middle(self, step: i64) -> f64 {
        let edge = |step: i64| step as f64 / STEPS as f64 * (2.0 * self.limit) - self.limit;
        ((edge(step) + edge(step + 1)) / 2.0).min(self.limit)
    }
}

/// Returns the Morton code: `column` in the odd bits and `row` in the even bits. Each has one bit
/// more than [`STEP_BITS`], because it can equal [`STEPS`].
fn interleave(column: i64, row: i64) -> i64 {
    let spread =
        |step: i64| (0..=STEP_BITS).fold(0, |bits, bit| bits | (step >> bit & 1) << (2 * bit));
    spread(column) << 1 | spread(row)
}

/// A point, in degrees.
#[derive(Debug, Clone, Copy)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    /// Returns true if the point lies within the grid.
    pub(super) fn is_valid(self) -> bool {
        self.longitude.abs() <= LONGITUDE.limit && self.latitude.abs() <= LATITUDE.limit
    }

    pub(super) fn from_score(score: f64) -> Self {
        let even_bits =
            |bits: i64| (0..32).fold(0, |step, bit| step | (bits >> (2 * bit) & 1) << bit);
        Self {
            longitude: LONGITUDE.middle(even_bits(score as i64 >> 1)),
            latitude: LATITUDE.middle(even_bits(score as i64)),
        }
    }

    pub(super) fn score(self) -> i64 {
        interleave(LONGITUDE.step(self.longitude), LATITUDE.step(self.latitude))
    }

    /// Returns the standard geohash, whose grid reaches to the poles. As in Redis, it has ten
    /// digits and a zero.
    pub(super) fn geohash(self) -> Vec<u8> {
        const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = interleave(
            LONGITUDE.step(self.longitude),
            Axis { limit: 90.0 }.step(self.latitude),
        );
        // Each digit takes the next five bits, beginning with the highest ones.
        let digits =
            (1..=10_u32).map(|count| DIGITS[(bits >> (2 * STEP_BITS - 5 * count)) as usize % 32]);
        digits.chain(*b"0").collect()
    }

    /// Returns the distance in metres, by the haversine formula.
    pub(super) fn distance(self, other: Self) -> f64 {
        let [from, to] = [self.latitude, other.latitude].map(f64::to_radians);
        let east = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if east == 0.0 {
            return EARTH_RADIUS * (to - from).abs();
        }

        let north = ((to - from) / 2.0).sin();
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * EARTH_RADIUS * haversine.sqrt().min(1.0).asin()
    }
}

/// The form of an area around a point. Lengths are in metres.
#[derive(Debug, Clone, Copy)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    pub(super) fn contains(self, center: Point, point: Point) -> bool {
        match self {
            Self::Circle { radius } => center.distance(point) <= radius,
            Self::Box { width, height } => {
                let corner = Point {
                    latitude: point.latitude,
                    ..center
                };
                corner.distance(center) <= height / 2.0 && corner.distance(point) <= width / 2.0
            }
        }
    }

    /// Returns by how many degrees the longitudes and the latitudes in the area can differ from
    /// those of `center`.
    fn extent(self, center: Point) -> (f64, f64) {
        let (east, north) = match self {
            Self::Circle { radius } => (radius, radius),
            Self::Box { width, height } => (width / 2.0, height / 2.0),
        };
        let north = (north / EARTH_RADIUS).to_degrees().min(180.0);
        // The area spans the most longitudes at the latitude that is nearest to a pole.
        let latitude = (center.latitude.abs() + north)
            .min(LATITUDE.limit)
            .to_radians();
        // Solve the haversine formula for the longitude, with both points at this latitude.
        let sine = (east / EARTH_RADIUS / 2.0).min(FRAC_PI_2).sin() / latitude.cos();
        (2.0 * sine.min(1.0).asin().to_degrees(), north)
    }

    /// Returns the scores of a few cells that cover the area, in ascending order.
    pub(super) fn score_ranges(self, center: Point) -> impl Iterator<Item = Range<i64>> {
        let (east, north) = self.extent(center);

        // One more step on each side allows for rounding.
        let steps = |axis: Axis, at: f64, by: f64| [axis.step(at - by) - 1, axis.step(at + by) + 1];
        let [left, right] = steps(LONGITUDE, center.longitude, east);
        let [low, high] = steps(LATITUDE, center.latitude, north).map(|row| row.clamp(0, STEPS));

        // A cell is 2^scale steps wide. Double it until `MAX_CELLS` of them cover the area in each
        // direction, however the area is aligned to the grid.
        let mut scale = 0;
        while (right - left).max(high - low) >> scale >= MAX_CELLS - 1 {
            scale += 1;
        }

        // Longitudes wrap around, and 180 degrees east is the same as 180 degrees west.
        let columns = (left >> scale..=right >> scale).map(|at| at.rem_euclid(STEPS >> scale));
        let columns = columns.flat_map(|at| [at, if at == 0 { STEPS >> scale } else { at }]);
        let cells = columns.flat_map(|column| {
            (low >> scale..=high >> scale).map(move |row| interleave(column, row))
        });
        let scores = move |cell: i64| cell << (2 * scale)..(cell + 1) << (2 * scale);
        BTreeSet::from_iter(cells).into_iter().map(scores)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns points anywhere, and often on the edges of the grid.
    fn points() -> impl Strategy<Value = Point> {
        (-200.0..200.0_f64, -95.0..95.0_f64).prop_map(|(longitude, latitude)| Point {
            longitude: longitude.clamp(-LONGITUDE.limit, LONGITUDE.limit),
            latitude: latitude.clamp(-LATITUDE.limit, LATITUDE.limit),
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn the_cells_cover_the_edge_of_an_area(center in points(), far in points(), halvings in 1..30) {
            let towards = |from: f64, to: f64| from + (to - from) / 2.0_f64.powi(halvings);
            let near = Point {
                longitude: towards(center.longitude, far.longitude),
                latitude: towards(center.latitude, far.latitude),
            };
            for score in [near.score(), far.score()] {
                let point = Point::from_score(score as f64);
                let corner = Point { latitude: point.latitude, ..center };
                let [width, height] = [point, center].map(|end| 2.0 * corner.distance(end));
                let radius = center.distance(point);
                for shape in [Shape::Circle { radius }, Shape::Box { width, height }] {
                    prop_assert!(shape.contains(center, point));
                    prop_assert!(shape.score_ranges(center).any(|range| range.contains(&score)));
                }
            }
        }
    }

    #[test]
    fn a_small_area_needs_only_small_cells() {
        let center = Point {
            longitude: 13.4,
            latitude: 52.5,
        };
        for range in (Shape::Circle { radius: 1000.0 }).score_ranges(center) {
            for score in [range.start, range.end - 1] {
                assert!(center.distance(Point::from_score(score as f64)) < 5000.0);
            }
        }
    }
}
