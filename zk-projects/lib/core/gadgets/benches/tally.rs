//! Measures the search that decrypts the largest totals of a vote: `cargo bench -p gadgets --bench
//! tally`.

use std::time::Instant;

use gadgets::babyjubjub::elgamal::logarithms;
use gadgets::babyjubjub::{G, Point, Scalar};

fn main() {
    // All 4,095 voters choose the option with the largest weight. No other result needs more steps.
    let largest = 4_095 * 4_096_u64.pow(3);
    let totals = [0, largest];
    let points = totals.map(|total| Point::from(G * Scalar::from(total)));
    let began = Instant::now();
    assert_eq!(logarithms(points, largest), Some(totals));
    println!("tally of the largest total: {:.1?}", began.elapsed());
}
