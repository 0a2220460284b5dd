//! Checks that the proving key in a key directory fits its manifest and its circuit.

use std::io;
use std::path::Path;

use ark_std::rand::rngs::OsRng;
use curves::Curve;
use curves::field::Montgomery;
use proof::digest::Digest;
use proof::files::zkey::{KeyFile, Release};
use proof::r1cs::R1cs;

use crate::directory::{check_digest, check_equal, invalid, io_error};
use crate::{CheckedKeyCache, Circuit, KeyDirectory, KeyDirectoryError, Manifest};

/// Number of a file's bytes that are in memory while it is hashed.
const HASHED_AT_ONCE: usize = 4 << 20;

impl KeyDirectory {
    /// Parses the `bytes` of the proving key. Checks that it fits the manifest and `circuit`, and
    /// makes the checks of [`CheckedKeyCache::check`].
    pub(crate) fn checked_key<'a, E: Curve>(
        &self,
        manifest: &Manifest,
        (bytes, release): (&'a [u8], &'a Release<'a>),
        circuit: Option<&Circuit<E>>,
        cache: &CheckedKeyCache,
    ) -> Result<KeyFile<'a, E>, KeyDirectoryError> {
        let path = &self.zkey_path(&manifest.statement);

        // The manifest has SHA-256 digests, which are several times as slow as those of the cache.
        if let Some(Circuit { r1cs, .. }) = circuit {
            let digest = || hash_constraints(r1cs, &manifest.circuit);
            cache.once(digest, || self.check_constraints(manifest, circuit))?;
        }
        check_file(path, (bytes, release), &manifest.zkey, cache)?;

        let key = KeyFile::parse_for(bytes).map_err(invalid(path))?;
        let key = key.with_release(release);
        let contributions = &key.contributions();
        check_equal(
            path,
            "contributions",
            contributions,
            &manifest.contributions,
        )?;
        circuit.map_or(Ok(()), |circuit| circuit.check_key(&key, path))?;
        cache.check(&key).map_err(invalid(path))?;
        Ok(key)
    }
}

/// Checks that a file has the SHA-256 digest `expected`.
fn check_file(
    path: &Path,
    (bytes, release): (&[u8], &Release<'_>),
    expected: &Digest,
    cache: &CheckedKeyCache,
) -> Result<(), KeyDirectoryError> {
    // Releases each piece when the next one is taken.
    let pieces = || {
        let starts = (0_usize..).step_by(HASHED_AT_ONCE);
        bytes
            .chunks(HASHED_AT_ONCE)
            .zip(starts)
            .map(|(piece, start)| {
                release(start.saturating_sub(HASHED_AT_ONCE)..start);
                piece
            })
    };
    let mut hasher = blake3::Hasher::new_derive_key("keyproof: SHA-256 of a file");
    hasher.update(expected.to_string().as_bytes());
    let mut first = hasher.clone();
    pieces().for_each(|piece| _ = first.update(piece));

    // A mapped file can change. The cache must get the name of the very bytes that were checked.
    let check = || {
        let copies = pieces().map(<[u8]>::to_vec);
        let found = Digest::of_pieces(copies.inspect(|copy| _ = hasher.update(copy)));
        check_digest(path, &found, expected)?;
        if hasher.finalize() == first.finalize() {
            return Ok(());
        }
        Err(io_error(path)(io::Error::other(
            "the file has changed while it was read",
        )))
    };
    cache.once(|| first.finalize(), check)
}

/// Hashes the constraints as they are in memory, and the digest that they should have.
#[inline(never)]
fn hash_constraints<E: Curve>(r1cs: &R1cs<E>, expected: &Digest) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_derive_key("keyproof: digest of constraints");
    hasher.update(expected.to_string().as_bytes());
    let sizes = (E::NAME, r1cs.wires, r1cs.num_public(), r1cs.constraints());
    let mut bytes = format!("{sizes:?}").into_bytes();
    for row in [&r1cs.a, &r1cs.b, &r1cs.c]
        .iter()
        .flat_map(|matrix| matrix.rows())
    {
        bytes.extend(row.len().to_le_bytes());
        for term in row {
            bytes.extend_from_slice(&term.wire.to_le_bytes());
            bytes.extend_from_slice(
                term.coefficient
                    .words()
                    .0
                    .map(u64::to_le_bytes)
                    .as_flattened(),
            );
        }
        // BLAKE3 is fastest for long inputs.
        if bytes.len() >= 1 << 17 {
            hasher.update(&bytes);
            bytes.clear();
        }
    }
    hasher.update(&bytes).finalize()
}

impl<E: Curve> Circuit<E> {
    /// Checks that the matrices A and B of a key are those of these constraints. `path` is the
    /// key's file, for errors.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError::Differs`], [`KeyDirectoryError::Invalid`].
    pub fn check_key(&self, key: &KeyFile<'_, E>, path: &Path) -> Result<(), KeyDirectoryError> {
        let difference = key.difference_from(&self.r1cs, &mut OsRng);
        match difference.map_err(invalid(path))? {
            None => Ok(()),
            Some(difference) => Err(KeyDirectoryError::Differs {
                path: path.to_owned(),
                what: difference.what,
                found: difference.found,
                expected: difference.expected,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::MappedFile;

    #[test]
    fn file_that_is_repaired_between_two_readings_is_not_remembered() {
        let place = tempfile::tempdir().unwrap();
        let cache = CheckedKeyCache::in_directory(place.path().join("cache"));
        let path = place.path().join("key");
        std::fs::write(&path, "evil").unwrap();
        let file = MappedFile::open(&path).unwrap();
        let good = Digest::of(b"good");

        let readings = AtomicUsize::new(0);
        let repair = |_| {
            if readings.fetch_add(1, Ordering::Relaxed) == 1 {
                let mut file = std::fs::File::options().write(true).open(&path).unwrap();
                file.write_all(b"good").unwrap();
            }
        };
        let error = check_file(&path, (&file, &repair), &good, &cache).unwrap_err();
        assert!(error.to_string().contains("has changed"), "{error}");
        assert!(check_file(&path, (b"evil", &|_| {}), &good, &cache).is_err());
        check_file(&path, (b"good", &|_| {}), &good, &cache).unwrap();
    }
}
