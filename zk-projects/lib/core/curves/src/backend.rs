//! Chooses the arithmetic for this processor.

use std::sync::LazyLock;

use crate::lanes::Engine;
#[cfg(target_arch = "x86_64")]
use crate::lanes::simd::{Avx2, Avx512, Ifma};

/// The environment variable that names a [`Backend`], for measurements.
pub const VARIABLE: &str = "KEYPROOF_ARITHMETIC";

/// False in a debug build, where each backend adds much compile time and speed matters less.
#[cfg(target_arch = "x86_64")]
const HAS_AVX512: bool = cfg!(any(test, not(debug_assertions)));

/// An implementation of the arithmetic. All give the same results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// One lane of 29-bit limbs. WebAssembly has no product of 128 bits.
    #[cfg(any(test, target_family = "wasm"))]
    Narrow,
    /// One lane of 64-bit words.
    #[cfg(not(target_family = "wasm"))]
    Plain,
    /// Four lanes of 29-bit limbs.
    #[cfg(target_arch = "x86_64")]
    Avx2(Avx2),
    /// Eight lanes of 29-bit limbs.
    #[cfg(target_arch = "x86_64")]
    Avx512(Avx512),
    /// Eight lanes of 52-bit limbs.
    #[cfg(target_arch = "x86_64")]
    Ifma(Ifma),
}

/// The error for a value of [`VARIABLE`] that names no backend of this processor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{VARIABLE} names no arithmetic of this build and processor: unset it, or choose from {0}")]
pub struct UnknownBackend(String);

/// A computation for any [`Engine`].
pub(crate) trait Job {
    type Output;

    fn run<E: Engine>(self) -> Self::Output;
}

impl Backend {
    /// The backend that every processor has.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) const SINGLE_LANE: Self = Self::Plain;
    #[cfg(target_family = "wasm")]
    pub(crate) const SINGLE_LANE: Self = Self::Narrow;

    /// Returns the backends of this processor, the widest one last.
    pub(crate) fn available() -> Vec<Self> {
        let backends = [
            #[cfg(test)]
            Some(Self::Narrow),
            Some(Self::SINGLE_LANE),
            #[cfg(target_arch = "x86_64")]
            Avx2::detect().map(Self::Avx2),
            #[cfg(target_arch = "x86_64")]
            Avx512::detect().filter(|_| HAS_AVX512).map(Self::Avx512),
            #[cfg(target_arch = "x86_64")]
            Ifma::detect().filter(|_| HAS_AVX512).map(Self::Ifma),
        ];
        backends.into_iter().flatten().collect()
    }

    /// Returns the backend that [`VARIABLE`] names, or `None` if it is not set.
    ///
    /// # Errors
    ///
    /// This processor has no backend of that name.
    pub fn requested() -> Result<Option<Self>, UnknownBackend> {
        let Some(name) = std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) else {
            return Ok(None);
        };
        let available = Self::available();
        let names = Vec::from_iter(available.iter().map(|backend| backend.name()));
        match available.into_iter().find(|backend| name == backend.name()) {
            None => Err(UnknownBackend(names.join(", "))),
            backend => Ok(backend),
        }
    }

    /// Returns the backend in use: the [requested](Self::requested) one, or else the fastest.
    #[must_use]
    pub fn current() -> Self {
        static CURRENT: LazyLock<Backend> = LazyLock::new(|| {
            let requested = Backend::requested().ok().flatten();
            let fastest = Backend::available().pop().filter(|widest| widest.pays());
            requested.or(fastest).unwrap_or(Backend::SINGLE_LANE)
        });
        *CURRENT
    }

    /// Returns false if a single lane is faster on this processor.
    fn pays(self) -> bool {
        #[cfg(target_arch = "x86_64")]
        if let Self::Avx2(_) = self {
            return !Avx2::is_half_width();
        }
        true
    }

    /// Returns the name for [`VARIABLE`].
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            #[cfg(any(test, target_family = "wasm"))]
            Self::Narrow => "narrow",
            #[cfg(not(target_family = "wasm"))]
            Self::Plain => "plain",
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(_) => "avx2",
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(_) => "avx512",
            #[cfg(target_arch = "x86_64")]
            Self::Ifma(_) => "ifma",
        }
    }

    /// Runs a job with the lanes of this backend.
    pub(crate) fn run<J: Job>(self, job: J) -> J::Output {
        match self {
            #[cfg(any(test, target_family = "wasm"))]
            Self::Narrow => job.run::<u64>(),
            #[cfg(not(target_family = "wasm"))]
            Self::Plain => job.run::<crate::lanes::Words>(),
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(avx2) => avx2.run(job),
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(_) | Self::Ifma(_) if const { !HAS_AVX512 } => {
                unreachable!("they are not available")
            }
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(avx512) => avx512.run(job),
            #[cfg(target_arch = "x86_64")]
            Self::Ifma(ifma) => ifma.run(job),
        }
    }
}
