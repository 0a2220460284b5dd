//! CLIENT TRACKING, CLIENT CACHING, CLIENT GETREDIR and CLIENT TRACKINGINFO.
//!
//! The session only keeps the options. Its server remembers the keys, and notices their changes.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use commands::arguments::{MAX_QUOTED_BYTES, capitals, one_line, quoted};
use commands::{Command, NOT_AN_INTEGER, SYNTAX, parse_i64};
use resp::{Protocol, Reply};

use super::Session;
use crate::Clients;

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
    fn parse(mut args: &[Bytes]) -> Result<(Self, Vec<&Bytes>), Reply> {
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
    fn inherit(&mut self, old: &Self) -> Result<(), Reply> {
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

    fn add_prefixes(&mut self, prefixes: &[&Bytes]) -> Result<(), Reply> {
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
    pub(crate) fn invalidation(&self, invalidation: Invalidation) -> Option<Reply> {
        let is_resp3 = self.protocol == Protocol::Resp3;
        let keys = match invalidation {
            Invalidation::Keys(keys) => Reply::Array(keys.into_iter().map(Reply::Bulk).collect()),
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

    /// `CLIENT TRACKING ON | OFF [option ...]`: starts or stops the invalidations.
    pub(super) fn set_tracking(
        &mut self,
        args: &[Bytes],
        clients: &Clients,
    ) -> Result<Reply, Reply> {
        let (mut options, prefixes) = Tracking::parse(&args[1..])?;
        if let Some(id) = options.redirect.filter(|&id| !clients.is_connected(id)) {
            return Err(Reply::error(format!(
                "ERR this server has no client with the id {}: open both connections to the same server",
                id.cast_signed()
            )));
        }

        let tracking = match &capitals(&args[0])[..] {
            "ON" => {
                if let Some(old) = &self.tracking {
                    options.inherit(old)?;
                }
                options.add_prefixes(&prefixes)?;
                Some(Arc::new(options))
            }
            "OFF" => None,
            _ => return Err(Reply::error(SYNTAX)),
        };

        clients.set_tracker(self, tracking.as_ref())?;
        self.tracking = tracking;
        self.follows_caching = false;
        Ok(Reply::OK)
    }

    /// `CLIENT CACHING YES | NO`: makes an exception for the next command or transaction.
    pub(super) fn set_caching(&mut self, choice: &[u8]) -> Reply {
        let (needed, option) = match &capitals(choice)[..] {
            "YES" => (TrackingMode::OptIn, "OPTIN"),
            "NO" => (TrackingMode::OptOut, "OPTOUT"),
            _ => return Reply::error(SYNTAX),
        };
        if self.tracking_mode() != Some(needed) {
            return Reply::error(format!(
                "ERR this CLIENT CACHING needs CLIENT TRACKING ON {option}"
            ));
        }

        self.follows_caching = true;
        Reply::OK
    }

    /// Ends the exception of CLIENT CACHING if a command or a transaction has used it. Call it
    /// before the next request is admitted.
    #[inline]
    pub(super) fn expire_caching(&mut self) {
        if self.follows_caching && self.transaction.is_none() {
            self.follows_caching = self
                .last_command
                .is_some_and(|command| command.name() == "CLIENT");
        }
    }

    /// Lets a queued CLIENT CACHING YES cover its whole transaction, because the command itself is
    /// executed only after the reads.
    pub(super) fn anticipate_caching(&mut self, queued: &Command<'_>) {
        if self.tracking_mode() == Some(TrackingMode::OptIn) && queued.name() == "CLIENT" {
            self.follows_caching |= queued.args()[1].eq_ignore_ascii_case(b"CACHING");
        }
    }

    /// `CLIENT GETREDIR`: returns the id of the connection that gets the invalidations; 0 for this
    /// one, and -1 without tracking.
    pub(super) fn redirect(&self) -> Reply {
        Reply::Integer(
            self.tracking
                .as_ref()
                .map_or(-1, |tracking| tracking.redirect_number()),
        )
    }

    /// `CLIENT TRACKINGINFO`: returns the options of tracking.
    pub(super) fn tracking_info(&self, clients: &Clients) -> Reply {
        let tracking = self.tracking.as_deref();
        let has_mode = |mode| self.tracking_mode() == Some(mode);
        let redirect = tracking.and_then(|tracking| tracking.redirect);

        let flags = [
            ("off", tracking.is_none()),
            ("on", tracking.is_some()),
            ("bcast", has_mode(TrackingMode::Broadcast)),
            ("optin", has_mode(TrackingMode::OptIn)),
            ("optout", has_mode(TrackingMode::OptOut)),
            (
                "caching-yes",
                has_mode(TrackingMode::OptIn) && self.follows_caching,
            ),
            (
                "caching-no",
                has_mode(TrackingMode::OptOut) && self.follows_caching,
            ),
            ("noloop", self.noloop_id().is_some()),
            (
                "broken_redirect",
                redirect.is_some_and(|id| !clients.is_connected(id)),
            ),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set);
        let prefixes = tracking
            .iter()
            .flat_map(|tracking| &tracking.prefixes)
            .cloned();

        Reply::map([
            (
                "flags",
                Reply::Set(flags.map(|(name, _)| Reply::bulk(name)).collect()),
            ),
            ("redirect", self.redirect()),
            (
                "prefixes",
                Reply::Array(prefixes.map(Reply::Bulk).collect()),
            ),
        ])
    }

    fn tracking_mode(&self) -> Option<TrackingMode> {
        self.tracking.as_ref().map(|tracking| tracking.mode)
    }
}
