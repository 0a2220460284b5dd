//! The sections of a `.zkey` with a long list of points.

use std::marker::PhantomData;
use std::sync::OnceLock;

use ark_ec::short_weierstrass::Affine;
use curves::Group;
use curves::encoding::Point;
use curves::msm::PIECE;
use ptau::binary::{Cursor, FormatError, List};
use ptau::elements::read_point_list;

use super::{MAGIC, Release};
use crate::key::stream::Pieces;
use crate::key::{Element, ReadError, check};

/// A list of points that stays in the file.
pub(super) struct PointList<'a, P> {
    name: &'static str,
    list: List<'a>,
    /// The digest of the first reading, if the group has a cofactor. A mapped file can change, so
    /// each later reading is compared with it. Otherwise points could be used that the subgroup
    /// check has not seen.
    digest: OnceLock<blake3::Hash>,
    group: PhantomData<fn() -> P>,
}

impl<'a, P: Group> PointList<'a, P> {
    /// True if a point of the curve can be outside the subgroup.
    pub(super) const HAS_COFACTOR: bool = P::SMALLEST_FACTOR.is_some();

    /// Takes a section as `count` points.
    pub(super) fn new(
        name: &'static str,
        section: Cursor<'a>,
        count: usize,
    ) -> Result<Self, FormatError> {
        Ok(Self {
            name,
            list: List::new(section, count, Affine::<P>::BYTES, "points")?,
            digest: OnceLock::new(),
            group: PhantomData,
        })
    }

    /// Appends the digest of the points that [`Self::check_subgroup`] reads.
    pub(super) fn write_digest(&self, release: &Release<'_>, out: &mut Vec<u8>) {
        if !Self::HAS_COFACTOR {
            return;
        }
        let digest = self.digest.get_or_init(|| {
            let mut hasher = hasher();
            for piece in self.list.chunks(PIECE / 8) {
                hasher.update(piece.bytes());
                release(piece.range());
            }
            hasher.finalize()
        });
        out.extend(digest.as_bytes());
    }

    /// Checks that the points are in the subgroup, `len` at a time.
    pub(super) fn check_subgroup(
        &self,
        len: usize,
        release: &Release<'_>,
    ) -> Result<(), ReadError> {
        if Self::HAS_COFACTOR {
            for (first, points) in (0..).step_by(len).zip(self.pieces(len, release)) {
                check::subgroup(&points?, |index| Element::Listed(self.name, first + index))?;
            }
        }
        Ok(())
    }

    /// Reads the whole list.
    pub(super) fn load(&self) -> Result<Vec<Affine<P>>, FormatError> {
        let points = read_point_list(&self.list)?;
        if Self::HAS_COFACTOR && self.digest.get().is_some() {
            let mut hasher = hasher();
            hash_points(&mut hasher, &points);
            self.check_unchanged(&hasher)?;
        }
        Ok(points)
    }

    /// Reads `len` points at a time, and releases their bytes once they are decoded. The pieces end
    /// with an error if they differ from the first reading.
    pub(super) fn pieces<'b>(
        &'b self,
        len: usize,
        release: &'b Release<'b>,
    ) -> Pieces<'b, Affine<P>> {
        let mut pieces = self.list.chunks(len);
        // The hasher is taken after the last piece, so the digests are compared only once.
        let mut hasher = Self::HAS_COFACTOR.then(hasher);
        let mut next = move || {
            let Some(piece) = pieces.next() else {
                let checked = hasher.take().map(|hasher| self.check_unchanged(&hasher));
                return checked.transpose().map(|_| None);
            };
            let points = read_point_list(&piece)?;
            release(piece.range());
            if let Some(hasher) = &mut hasher {
                hash_points(hasher, &points);
            }
            Ok(Some(points.into()))
        };
        Box::new(std::iter::from_fn(move || {
            next().map_err(ReadError::Format).transpose()
        }))
    }

    /// Stores the digest of the first reading, and compares later readings with it.
    fn check_unchanged(&self, hasher: &blake3::Hasher) -> Result<(), FormatError> {
        let digest = hasher.finalize();
        if *self.digest.get_or_init(|| digest) == digest {
            return Ok(());
        }
        Err(FormatError {
            file: MAGIC,
            offset: self.list.range().start as u64,
            problem: "the file has changed while it was read".to_owned(),
        })
    }
}

fn hasher() -> blake3::Hasher {
    blake3::Hasher::new_derive_key("keyproof: list of points")
}

/// Hashes the bytes that the points have in a file.
fn hash_points<P: Point>(hasher: &mut blake3::Hasher, points: &[P]) {
    // BLAKE3 fills its vectors from 16 KiB on.
    let mut bytes = Vec::new();
    for points in points.chunks(1 << 9) {
        bytes.clear();
        for point in points {
            point.write_montgomery(&mut bytes);
        }
        hasher.update(&bytes);
    }
}
