//! The garbage collection safe point. Versions that only older reads need may be removed.
//!
//! # What it is
//!
//! The garbage collection state of a TiKV cluster's placement driver: the safe point, and the
//! services (backups, long readers, change feeds) that hold it back, each with a time to live.
//!
//! # What it guarantees
//!
//! The safe point never moves back, and never passes a timestamp that a live service holds. A read
//! below the safe point is refused, because its snapshot may be incomplete (bug class P7 in
//! `docs/internals/bug-classes.md`).
//!
//! # Limits
//!
//! It removes and persists nothing. The server that handles a read must check it against the safe
//! point.
//!
//! # How it works
//!
//! ```text
//!   safe point 10    backup holds 30 until 5000 ms
//!   advance to 50 at 4000 ms:  30       advance to 50 at 6000 ms:  50       backup asks for 40: refused, it is too late
//! ```

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};

use crate::{Refusal, Timestamp};

/// Limits on the services. Every read decodes all of them.
const MAX_SERVICES: usize = 128;
const MAX_NAME_BYTES: usize = 256;

/// The safe point of one service, and the time at which it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Hold {
    safe_point: Timestamp,
    expires_at_ms: u64,
}

/// The safe point, and the services that keep it from moving up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SafePoints {
    safe_point: Timestamp,
    services: BTreeMap<String, Hold>,
}

impl SafePoints {
    /// Longest time to live of a service, in milliseconds: 30 days. A forgotten service must not
    /// stop garbage collection for ever.
    pub const MAX_TTL_MS: u64 = 30 * 24 * 60 * 60 * 1000;

    /// The service name that TiKV's placement driver expects from the program that moves the safe
    /// point. It does not hold the safe point back, so that another program can take over.
    pub const COLLECTOR: &str = "gc_worker";

    /// Creates a safe point at the lowest timestamp: garbage collection may remove nothing yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the safe point: reads below it are refused.
    #[must_use]
    pub const fn safe_point(&self) -> Timestamp {
        self.safe_point
    }

    /// Returns the lowest timestamp that a live service holds, but at least the safe point.
    #[must_use]
    pub fn lowest(&self, now_ms: u64) -> Timestamp {
        let live = self
            .services
            .values()
            .filter(|hold| hold.expires_at_ms > now_ms);
        let held = live.map(|hold| hold.safe_point).min();
        held.unwrap_or(self.safe_point).max(self.safe_point)
    }

    /// Moves the safe point up to `wanted`, or as far as the services that are live at the time
    /// `now_ms` allow. Returns the new safe point.
    pub fn advance(&mut self, wanted: Timestamp, now_ms: u64) -> Timestamp {
        self.expire(now_ms);
        let others = self
            .services
            .iter()
            .filter(|(name, _)| *name != Self::COLLECTOR);
        let held = others.map(|(_, hold)| hold.safe_point).min();

        let allowed = held.map_or(wanted, |held| held.min(wanted));
        self.safe_point = self.safe_point.max(allowed);
        self.safe_point
    }

    /// Moves the safe point up to `wanted` without regard to the services, as TiKV's placement
    /// driver does. Only for tests of clients. Returns the new safe point.
    pub fn force(&mut self, wanted: Timestamp) -> Timestamp {
        self.safe_point = self.safe_point.max(wanted);
        self.safe_point
    }

    /// Removes expired services.
    fn expire(&mut self, now_ms: u64) {
        self.services.retain(|_, hold| hold.expires_at_ms > now_ms);
    }

    /// Removes expired services, and checks that `service` may call [`Self::hold`].
    ///
    /// # Errors
    /// A message for the client: the name is empty or too long, or there are too many services.
    pub fn admit(&mut self, service: &str, now_ms: u64) -> Result<(), String> {
        self.expire(now_ms);
        if !(1..=MAX_NAME_BYTES).contains(&service.len()) {
            return Err(format!(
                "the service id has {} bytes: use 1 to {MAX_NAME_BYTES} bytes",
                service.len()
            ));
        }
        if self.services.len() >= MAX_SERVICES && !self.services.contains_key(service) {
            return Err(format!(
                "{MAX_SERVICES} services already have a safe point: remove one by setting its TTL to 0"
            ));
        }
        Ok(())
    }

    /// Keeps all versions that reads at or above `wanted` need, on behalf of a service such as a
    /// backup. The service must repeat the call within `ttl_ms` milliseconds from `now_ms`. A
    /// time to live of 0 releases the versions.
    ///
    /// # Errors
    /// [`Refusal::BelowSafePoint`] if the versions may already be removed. An earlier hold of the
    /// service stays in force.
    pub fn hold(
        &mut self,
        service: &str,
        wanted: Timestamp,
        ttl_ms: u64,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        if ttl_ms == 0 {
            self.services.remove(service);
            return Ok(());
        }

        self.check(wanted)?;
        let hold = Hold {
            safe_point: wanted,
            expires_at_ms: now_ms.saturating_add(ttl_ms.min(Self::MAX_TTL_MS)),
        };
        self.services.insert(service.to_owned(), hold);
        Ok(())
    }

    /// Refuses a read at `ts` if garbage collection may have removed versions that it needs.
    ///
    /// # Errors
    /// [`Refusal::BelowSafePoint`].
    pub fn check(&self, ts: Timestamp) -> Result<(), Refusal> {
        if ts < self.safe_point {
            Err(Refusal::BelowSafePoint {
                ts,
                safe_point: self.safe_point,
            })
        } else {
            Ok(())
        }
    }
}

/// Version of the storage format.
const FORMAT_VERSION: u8 = 1;

/// Encodes and decodes the safe points for storage.
impl SafePoints {
    /// Encodes the format version, the safe point and the services. Each service has a timestamp,
    /// an expiry time and a name. Numbers are big-endian.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT_VERSION];
        out.put_u64(self.safe_point.0);
        for (service, hold) in &self.services {
            out.put_u64(hold.safe_point.0);
            out.put_u64(hold.expires_at_ms);
            out.put_u32(u32::try_from(service.len()).unwrap_or(u32::MAX));
            out.put_slice(service.as_bytes());
        }
        out
    }

    /// Decodes the output of [`Self::encode`]; `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.try_get_u8().ok()? != FORMAT_VERSION {
            return None;
        }

        let mut points = Self {
            safe_point: Timestamp(bytes.try_get_u64().ok()?),
            services: BTreeMap::new(),
        };
        while !bytes.is_empty() {
            let hold = Hold {
                safe_point: Timestamp(bytes.try_get_u64().ok()?),
                expires_at_ms: bytes.try_get_u64().ok()?,
            };
            let len = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
            let service = bytes.split_off(..len)?;
            let service = std::str::from_utf8(service).ok()?;
            points.services.insert(service.to_owned(), hold);
        }
        Some(points)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ts: u64) -> Timestamp {
        Timestamp(ts)
    }

    #[test]
    fn safe_point_only_rises_and_respects_service_safe_points() {
        let mut points = SafePoints::new();
        assert_eq!(points.advance(at(10), 0), at(10));
        points.hold("backup", at(30), 5000, 0).unwrap();
        points.hold("reader", at(20), 1000, 0).unwrap();
        assert_eq!(points.advance(at(50), 999), at(20));
        assert_eq!(points.advance(at(50), 1000), at(30));
        assert_eq!(points.advance(at(5), 1000), at(30));
        assert_eq!(points.advance(at(50), 5000), at(50));
    }

    #[test]
    fn service_can_renew_and_remove_its_safe_point() {
        let mut points = SafePoints::new();
        points.hold("backup", at(30), 1000, 0).unwrap();
        points.hold("backup", at(40), 1000, 900).unwrap();
        assert_eq!(points.advance(at(50), 1500), at(40));
        points.hold("backup", at(0), 0, 1500).unwrap();
        assert_eq!(points.advance(at(50), 1500), at(50));
    }

    #[test]
    fn safe_points_survive_encoding_and_decoding() {
        let mut points = SafePoints::new();
        points.advance(at(10), 0);
        points.hold("backup", at(30), 1000, 0).unwrap();
        points.hold("", at(20), 2000, 0).unwrap();
        let bytes = points.encode();
        assert_eq!(SafePoints::decode(&bytes), Some(points.clone()));
        for len in 0..bytes.len() {
            assert_ne!(SafePoints::decode(&bytes[..len]), Some(points.clone()));
        }
        assert_eq!(SafePoints::decode(&[2; 9]), None);
        assert_eq!((points.lowest(0), points.lowest(1000)), (at(20), at(20)));
        assert_eq!((points.lowest(1999), points.lowest(2000)), (at(20), at(10)));
    }

    #[test]
    fn timestamps_below_the_safe_point_are_refused() {
        let mut points = SafePoints::new();
        points.hold("backup", at(30), 1000, 0).unwrap();
        points.advance(at(50), 10);
        let refused = Refusal::BelowSafePoint {
            ts: at(29),
            safe_point: at(30),
        };
        assert_eq!(points.check(at(29)), Err(refused.clone()));
        assert_eq!(points.check(at(30)), Ok(()));
        assert_eq!(points.hold("backup", at(29), 1000, 20), Err(refused));
        assert_eq!(
            points.advance(at(50), 30),
            at(30),
            "the earlier hold stays in force"
        );
        assert_eq!(points.hold("late", at(30), 1000, 40), Ok(()));
    }

    #[test]
    fn services_have_limits_on_name_length_count_and_ttl() {
        let mut points = SafePoints::new();
        points.admit("", 0).unwrap_err();
        points
            .admit(&"x".repeat(MAX_NAME_BYTES + 1), 0)
            .unwrap_err();
        for service in (0..MAX_SERVICES).map(|number| number.to_string()) {
            points.admit(&service, 0).unwrap();
            points.hold(&service, at(5), u64::MAX, 0).unwrap();
        }
        points.admit("0", 1).unwrap();
        points.admit("new", 1).unwrap_err();
        points.admit("new", SafePoints::MAX_TTL_MS).unwrap();
    }

    #[test]
    fn former_collector_does_not_hold_the_safe_point() {
        let mut points = SafePoints::new();
        points.hold(SafePoints::COLLECTOR, at(30), 5000, 0).unwrap();
        assert_eq!(points.advance(at(50), 0), at(50));
        assert_eq!(points.lowest(0), at(50));
    }
}
