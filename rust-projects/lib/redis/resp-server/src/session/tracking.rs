//! CLIENT TRACKING, CLIENT CACHING, CLIENT GETREDIR and CLIENT TRACKINGINFO.
//!
//! The session only keeps the options. Its server remembers the keys, and notices their changes.

use std::sync::Arc;

use bytes::Bytes;
use commands::arguments::capitals;
use commands::{Command, SYNTAX};
use resp::Reply;

use crate::Clients;
use crate::state::{Session, Tracking, TrackingMode};

impl Session {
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
