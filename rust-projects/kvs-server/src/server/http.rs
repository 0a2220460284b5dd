//! The content of the pages of `--metrics-addr`. They do not wait for the lock under which commands
//! are executed.

use commands::keyspace;
use resp_server::StorageMetrics;
use service::http::{Disk, Monitored, Status};
use service::prometheus::Page;
use service::values;
use storage::file::{FileSystem, RealFs};

use super::host::ServerHost;

impl Monitored for ServerHost {
    async fn metrics(&self) -> String {
        metrics(self)
    }

    async fn health(&self) -> Result<(), String> {
        if self.is_writable() {
            self.clients.copy_gate().health()
        } else {
            Err("the disk has failed: check it, and restart the server".to_owned())
        }
    }

    async fn status(&self) -> Status {
        let load = self.clients.stats().load(&storage(self));
        let state = match &load.capacity {
            _ if !self.is_writable() => "failed",
            Some(it) if it.full.is_some() || it.rejecting.is_some() => "full",
            _ => "serving",
        };
        Status {
            has_unfinished_copy: self.clients.copy_gate().is_closed(),
            ..Status::of_server(state, Some(load))
        }
    }
}

fn storage(host: &ServerHost) -> StorageMetrics {
    let space = RealFs.space(&host.config.data_dir);
    // An engine without a memory limit would have to read all records to count them.
    let memory_limit = host.clients.settings().data().memory_limit;
    StorageMetrics {
        memory_limit,
        records: memory_limit
            .and_then(|_| keyspace::Footprint::of_engine(host.engine.latest()).ok()),
        evicted_keys: host.evicted_keys.get(),
        memory: Some(std::sync::Arc::clone(host.clients.settings().memory())),
        disk: Disk::new(space.total, space.available),
        engine: (host.engine_stats)(),
    }
}

fn metrics(host: &ServerHost) -> String {
    let mut page = Page::default();
    host.clients.stats().add_metrics(&mut page);
    values! { page;
        gauge "kvs_up" "1 if the server works; 0 if it refuses writes because the disk has failed." = u8::from(host.is_writable());
        gauge "kvs_clock_skew_seconds" "Time by which the wall clock is ahead of the server's time; negative if it is behind." = host.clock.skew_ms() as f64 / 1000.0;
        counter "kvs_expired_keys_total" "Expired keys that were removed in the background, or after writes of keys with a TTL." = host.expired_keys.get();
        gauge "kvs_last_backup_timestamp_seconds" "Time of the last RDB file or checkpoint, in seconds since 1970; 0 if there was none." = host.backups.status().backed_up_at_s;
    }
    page.histogram(
        "kvs_sync_duration_seconds",
        "Time to write and sync a group of changes, with --sync always.",
    )
    .durations(&[], host.committer.sync_durations());

    storage(host).add_to(&mut page);
    page.into_text()
}
