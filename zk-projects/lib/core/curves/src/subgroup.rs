//! Checks that many points are in the subgroup of order r.
//!
//! A curve has h r points, where h is its *cofactor*, and a pairing is only sound on the subgroup.
//! Each point P is the sum of a point in the subgroup and an *error* P' whose order divides h.
//! Checking one point takes as long as hundreds of additions. So a long list is replaced by a short
//! one of random sums, which has an error if the long one has, and that list is checked in turn.
//!
//! In each *round*, every point gets a random digit of w bits, and is added to that digit's bucket
//! as in an [`msm`](crate::msm). Fix all digits except that of one point with an error:
//!
//! - At most one of its 2^w digits leaves all buckets without an error, because P' is neither zero
//!   nor its own negative. So the short list can consist of the buckets.
//! - If 2^w is below each prime factor of h, the multiples of P' by the digits all differ. So one
//!   sum of `digit * point` suffices for the round ([Bellare, Garay, Rabin][bgr], section 3). On
//!   BLS12-381, with its factor 3, such a sum would miss an error in one round of three.
//!
//! Guarantees: points in the subgroup are never refused. Each of the few replacements loses an
//! error with a probability of at most 2^-128. The digits come from a hash of the points, so that
//! the result is always the same, and an attacker must try that many lists.
//!
//! [bgr]: https://eprint.iacr.org/1998/007

#[cfg(test)]
mod tests;

use ark_ec::short_weierstrass::Affine;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;
use sha2::{Digest, Sha256};

use crate::encoding::Point;
use crate::msm::RandomBuckets;
use crate::{Group, parallel};

/// A replacement loses an error with a probability of at most 2^-`SECURITY_BITS`.
const SECURITY_BITS: usize = 128;
/// The widest digit, in bits.
const MAX_WIDTH: usize = 13;
/// Cost of checking one point, measured in point additions.
const CHECK_COST: usize = 250;

/// Returns the index of the first point that is not in the subgroup. All points must be on the
/// curve.
pub(crate) fn find_non_subgroup_point<P: Group>(points: &[Affine<P>]) -> Option<usize> {
    let smallest_factor = P::SMALLEST_FACTOR?;
    let outside = |point: &Affine<P>| !point.in_subgroup();
    let (_, Some(rounds)) = cheapest(points.len(), smallest_factor) else {
        return parallel::map(points, outside)
            .into_iter()
            .position(|is_outside| is_outside);
    };

    // The sums show only whether some point is outside. Halving the list finds it.
    find_non_subgroup_point(&rounds.sums(points))?;
    let (first, second) = points.split_at(points.len() / 2);
    let in_second = || find_non_subgroup_point(second).map(|index| first.len() + index);
    // Even if both halves pass, by a chance of 2^-128, the list must not.
    Some(
        find_non_subgroup_point(first)
            .or_else(in_second)
            .unwrap_or(0),
    )
}

/// A way to replace a list by random sums.
#[derive(Debug, Clone, Copy)]
struct Rounds {
    /// Number of bits of a digit.
    width: usize,
    /// True if a round gives one sum, false if it gives its buckets.
    is_weighted: bool,
}

impl Rounds {
    fn new(width: usize, smallest_factor: usize) -> Self {
        let is_weighted = 1 << width < smallest_factor;
        Self { width, is_weighted }
    }

    fn count(self) -> usize {
        SECURITY_BITS.div_ceil(self.width)
    }

    /// Returns the length of the short list.
    fn count_sums(self) -> usize {
        match self.is_weighted {
            true => self.count(),
            false => self.count() << (self.width - 1),
        }
    }

    fn sums<P: Group>(self, points: &[Affine<P>]) -> Vec<Affine<P>> {
        let random = &mut ChaCha20Rng::from_seed(seed(points));
        let buckets = RandomBuckets::new(points, self.width, self.count(), random);
        match self.is_weighted {
            true => buckets.window_sums(),
            false => buckets.bucket_sums(),
        }
    }
}

/// Returns the fewest additions with which `points` points can be checked, and the rounds with
/// which that begins. Without rounds, each point is checked on its own.
fn cheapest(points: usize, smallest_factor: usize) -> (usize, Option<Rounds>) {
    let all = (2..=MAX_WIDTH).map(|width| Rounds::new(width, smallest_factor));
    let shorter = all.filter(|rounds| 2 * rounds.count_sums() <= points);
    let costs = shorter.map(|rounds| {
        let (later, _) = cheapest(rounds.count_sums(), smallest_factor);
        let own = rounds.count() * (points + (1 << rounds.width));
        (own + later, Some(rounds))
    });

    let one_by_one = (points * CHECK_COST, None);
    costs.fold(
        one_by_one,
        |best, next| if next.0 < best.0 { next } else { best },
    )
}

/// Returns a hash of all points.
fn seed<P: Point>(points: &[P]) -> [u8; 32] {
    let mut hasher = Sha256::new();
    hasher.update(b"keyproof: subgroup\0");
    let mut bytes = Vec::with_capacity(P::BYTES);
    for point in points {
        bytes.clear();
        point.write_montgomery(&mut bytes);
        hasher.update(&bytes);
    }
    hasher.finalize().into()
}
