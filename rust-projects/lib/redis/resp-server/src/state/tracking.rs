//! The options of CLIENT TRACKING, and the invalidations that a client receives.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use commands::arguments::{MAX_QUOTED_BYTES, capitals, one_line, quoted};
use commands::{NOT_AN_INTEGER, SYNTAX, parse_i64};
use resp::{Protocol, Reply};

use super::Session;

/// The channel in the invalidations for a subscriber with RESP2.
const CHANNEL: &str = "__redis__:invalidate";
/// Maximum memory for the prefixes of a connection, in bytes.
const MAX_PREFIX_BYTES: usize = 1 << 20;
/// Approximate memory for a prefix without its text, in bytes.
const PREFIX_OVERHEAD_BYTES: usize = 256;

/// The keys for which a client gets invalidations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TrackingMode {
    /// All keys that it has read.
    #[default]
    Reads,
    /// The keys that it has read directly after CLIENT CACHING YES.
    OptIn,
    /// The keys that it has read, except directly after CLIENT CACHING NO.
    OptOut,
    /// All keys that begin with one of its prefixes.
    Broadcast,
}

/// The options of CLIENT TRACKING ON.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// The keys for which the client gets invalidations.
    pub(crate) mode: TrackingMode,
    /// The prefixes for [`TrackingMode::Broadcast`]; empty in the other modes.
    pub(crate) prefixes: BTreeSet<Bytes>,
    /// Approximate memory of `prefixes`, in bytes.
    pub(super) prefix_bytes: usize,
    /// The id of the connection that gets the invalidations instead of this one.
    pub(crate) redirect: Option<u64>,
    /// True if the client wants no invalidations for its own changes.
    is_noloop: bool,
}

/// A message about a client's cache.
#[derive(Debug)]
pub(crate) enum Invalidation {
    /// These keys have changed.
    Keys(Vec<Bytes>),
    /// Any key may have changed.
    All,
    /// An invalidation was lost, because the connection with this id is closed.
    BrokenRedirect(u64),
}

impl Invalidation {
    /// Returns the approximate memory of the keys, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Keys(keys) => keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum(),
            Self::All | Self::BrokenRedirect(_) => 0,
        }
    }
}

impl Tracking {
    /// Returns the reply to CLIENT GETREDIR: the id of the other connection, or 0.
    pub(crate) fn redirect_number(&self) -> i64 {
        self.redirect.unwrap_or(0).cast_signed()
    }

    /// Parses the arguments after ON or OFF. Returns the options, and separately the prefixes.
    pub(crate) fn parse(mut args: &[Bytes]) -> Result<(Self, Vec<&Bytes>), Reply> {
        let mut options = Self::default();
        let mut prefixes = Vec::new();

        while let [word, rest @ ..] = args {
            args = rest;
            match (&capitals(word)[..], rest) {
                ("BCAST", _) => options.choose_mode(TrackingMode::Broadcast)?,
                ("OPTIN", _) => options.choose_mode(TrackingMode::OptIn)?,
                ("OPTOUT", _) => options.choose_mode(TrackingMode::OptOut)?,
                ("NOLOOP", _) => options.is_noloop = true,
                ("PREFIX", [prefix, rest @ ..]) => {
                    prefixes.push(prefix);
                    args = rest;
                }
                ("REDIRECT", [id, rest @ ..]) if options.redirect.is_none() => {
                    let id = parse_i64(id).ok_or(Reply::error(NOT_AN_INTEGER))?;
                    options.redirect = Some(id.cast_unsigned());
                    args = rest;
                }
                _ => return Err(Reply::error(SYNTAX)),
            }
        }
        Ok((options, prefixes))
    }

    fn choose_mode(&mut self, mode: TrackingMode) -> Result<(), Reply> {
        // `Reads` is the default, so it means that no mode was chosen yet.
        if ![TrackingMode::Reads, mode].contains(&self.mode) {
            return Err(Reply::error(
                "ERR choose only one of BCAST, OPTIN and OPTOUT",
            ));
        }
        self.mode = mode;
        Ok(())
    }

    /// Keeps the prefixes of an earlier CLIENT TRACKING ON. Refuses to change its mode.
    pub(crate) fn inherit(&mut self, old: &Self) -> Result<(), Reply> {
        use TrackingMode::{OptIn, OptOut, Reads};

        let may_switch = matches!(
            (old.mode, self.mode),
            (Reads, OptIn | OptOut) | (OptIn | OptOut, Reads)
        );
        if old.mode != self.mode && !may_switch {
            return Err(Reply::error(
                "ERR tracking is on in another mode: send CLIENT TRACKING OFF first",
            ));
        }

        self.prefixes.clone_from(&old.prefixes);
        self.prefix_bytes = old.prefix_bytes;
        Ok(())
    }

    pub(crate) fn add_prefixes(&mut self, prefixes: &[&Bytes]) -> Result<(), Reply> {
        match (self.mode, prefixes) {
            // BCAST without PREFIX covers all keys: they all begin with the empty prefix.
            (TrackingMode::Broadcast, []) => self.prefixes = BTreeSet::from([Bytes::new()]),
            (TrackingMode::Broadcast, _) | (_, []) => {}
            _ => return Err(Reply::error("ERR PREFIX needs the option BCAST")),
        }

        for &prefix in prefixes {
            self.prefix_bytes += PREFIX_OVERHEAD_BYTES + prefix.len();
            if self.prefix_bytes > MAX_PREFIX_BYTES {
                return Err(Reply::error(format!(
                    "ERR the prefixes take more than {MAX_PREFIX_BYTES} bytes: use fewer and shorter ones"
                )));
            }
            if let Some(other) = self.overlapping(prefix) {
                let [prefix, other] =
                    [prefix, other].map(|text| one_line(quoted(text, MAX_QUOTED_BYTES)));
                return Err(Reply::error(format!(
                    "ERR the prefixes '{prefix}' and '{other}' overlap: use only the shorter one"
                )));
            }
            // Copy the prefix, because it may keep a large read buffer alive.
            self.prefixes.insert(Bytes::copy_from_slice(prefix));
        }
        Ok(())
    }

    /// Returns a known prefix that begins with `new`, or with which `new` begins. The known ones do
    /// not overlap, so it is a neighbour of `new`.
    fn overlapping(&self, new: &Bytes) -> Option<&Bytes> {
        let before = self
            .prefixes
            .range::<Bytes, _>((Unbounded, Included(new)))
            .next_back();
        let after = self
            .prefixes
            .range::<Bytes, _>((Included(new), Unbounded))
            .next();

        let shorter = before.filter(|known| new.starts_with(known));
        shorter.or(after.filter(|known| known.starts_with(new)))
    }
}

impl Session {
    /// Returns true if the server must track the keys that the last admitted request reads.
    #[inline]
    pub(crate) fn tracks_reads(&self) -> bool {
        self.tracking
            .as_ref()
            .is_some_and(|tracking| match tracking.mode {
                TrackingMode::Reads => true,
                TrackingMode::OptIn => self.follows_caching,
                TrackingMode::OptOut => !self.follows_caching,
                TrackingMode::Broadcast => false,
            })
    }

    /// Returns the id of the connection if the client tracks keys with the option NOLOOP.
    #[inline]
    pub(crate) fn noloop_id(&self) -> Option<u64> {
        self.tracking.as_ref()?.is_noloop.then_some(self.id)
    }

    /// Returns `invalidation` as the client gets it; `None` if it would look like a reply.
    pub(crate) fn invalidation(&self, invalidation: &Invalidation) -> Option<Reply> {
        let is_resp3 = self.protocol == Protocol::Resp3;
        let keys = match invalidation {
            Invalidation::Keys(keys) => {
                Reply::Array(keys.iter().cloned().map(Reply::Bulk).collect())
            }
            Invalidation::All => Reply::Null,
            Invalidation::BrokenRedirect(id) => {
                let id = Reply::Integer(id.cast_signed());
                return is_resp3
                    .then(|| Reply::Push(vec![Reply::bulk("tracking-redir-broken"), id]));
            }
        };

        if is_resp3 {
            Some(Reply::Push(vec![Reply::bulk("invalidate"), keys]))
        } else {
            let message = vec![Reply::bulk("message"), Reply::bulk(CHANNEL), keys];
            self.is_subscribed().then_some(Reply::Push(message))
        }
    }
}
