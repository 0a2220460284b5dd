//! The requests of garbage collection, and the check that it has not passed a read.

use bytes::Bytes;
use percolator::{Timestamp, memcomparable_key};
use proto::tikv::kvrpcpb::{self as kv, ApiVersion};
use proto::tikv::pdpb as pd;
use storage::Result;

use crate::cluster::backend_error;
use crate::retry::check_header;
use crate::routes::Route;
use crate::session::{MAX_KEYS, Session, refused};

impl Session {
    /// Fails if a finished read at `at` may have missed values. TiKV answers reads below the safe
    /// point with the versions that are left.
    pub(crate) async fn check_visible(&self, at: Timestamp) -> Result<()> {
        let safe_point = self.safe_point().await?;
        if at < safe_point {
            return Err(backend_error(&format!(
                "garbage collection has moved the safe point to {safe_point}, so the data at the timestamp {at} may be incomplete: start again"
            )));
        }
        Ok(())
    }

    /// Returns true if TiDB has data in the keyspace with this prefix. Without a prefix, TiDB uses
    /// API version 1, also in a cluster of version 2.
    pub(crate) async fn has_tidb(mut self, prefix: &[u8]) -> Result<bool> {
        if prefix.is_empty() {
            self.version = ApiVersion::V1;
        }

        // The counter for the ids of tables (TiDB, `pkg/meta/meta.go` and `pkg/structure/type.go`).
        let name = memcomparable_key(b"NextGlobalID");
        let key = [prefix, b"m", &name, &u64::from(b's').to_be_bytes()].concat();
        let now = self.cluster.timestamp(self.until).await?;
        Ok(!self.get(&[key.into()], now, None).await?.is_empty())
    }

    /// Keeps the safe point of garbage collection at or below `at` for `ttl_s` seconds. Returns the
    /// lowest timestamp that any service keeps.
    pub(crate) async fn hold_safe_point(
        &self,
        service: &str,
        at: Timestamp,
        ttl_s: i64,
    ) -> Result<Timestamp> {
        let update = |mut driver: pd::pd_client::PdClient<_>, header| async move {
            let service_id = Bytes::copy_from_slice(service.as_bytes());
            let request = pd::UpdateServiceGcSafePointRequest {
                header,
                service_id,
                ttl: ttl_s,
                safe_point: at.0,
            };
            let reply = driver
                .update_service_gc_safe_point(request)
                .await?
                .into_inner();
            check_header(reply.header.as_ref())?;
            Ok(Timestamp(reply.min_safe_point))
        };
        self.cluster.ask_driver(self.until, update).await
    }

    /// Resolves the first locks in the region of `start` whose transactions began at or below
    /// `safe_point`. Returns the key at which to continue; it is empty after the last region.
    pub(crate) async fn resolve_old_locks(
        &self,
        start: &Bytes,
        safe_point: Timestamp,
    ) -> Result<Bytes> {
        let send = |route: Route, limit: usize| async move {
            let request = kv::ScanLockRequest {
                context: route.context(self.version),
                max_version: safe_point.0,
                start_key: start.clone(),
                end_key: route.end.clone(),
                limit: limit as u32,
            };
            route.store().kv_scan_lock(request).await
        };

        let mut limit = MAX_KEYS;
        let (reply, route) = loop {
            let send = move |route| send(route, limit);
            match self.routes.try_call(start, self.until, send).await? {
                Some(answer) => break answer,
                None => limit = self.reduced_limit(limit)?,
            }
        };
        if let Some(error) = reply.error {
            return Err(refused(&error));
        }

        let Some(last) = reply.locks.last() else {
            return Ok(route.end);
        };
        let next = storage::successor(&last.key).into();
        match self.resolve(reply.locks).await? {
            Some(_running) => Err(self.contended(1)),
            None => Ok(next),
        }
    }

    /// Returns the safe point: the cluster may have removed the versions that only reads below it
    /// can see.
    pub(crate) async fn safe_point(&self) -> Result<Timestamp> {
        let get = |mut driver: pd::pd_client::PdClient<_>, header| async move {
            let request = pd::GetGcSafePointRequest { header };
            let reply = driver.get_gc_safe_point(request).await?.into_inner();
            check_header(reply.header.as_ref())?;
            Ok(Timestamp(reply.safe_point))
        };
        self.cluster.ask_driver(self.until, get).await
    }

    /// Allows the cluster to remove the versions that no read at or above `safe_point` can see.
    pub(crate) async fn set_safe_point(&self, safe_point: Timestamp) -> Result<()> {
        let update = |mut driver: pd::pd_client::PdClient<_>, header| async move {
            let request = pd::UpdateGcSafePointRequest {
                header,
                safe_point: safe_point.0,
            };
            let reply = driver.update_gc_safe_point(request).await?.into_inner();
            check_header(reply.header.as_ref())
        };
        self.cluster.ask_driver(self.until, update).await
    }
}
