//! The fields of INFO and CONFIG GET that only `kvs-server` has.

use std::sync::Arc;

use bytes::Bytes;
use commands::messages::Message;
use commands::{Context, Host, keyspace};
use resp::Reply;
use resp_server::{Clients, Info, ServerInfo};
use service::prometheus::Counter;
use storage::{Durability, EngineKind, kvs};

use super::backup::Backups;
use super::config::{Config, sync_name};
use super::local::{Clock, Committer};
use super::open::info_fields;

pub(crate) struct ServerHost {
    pub(crate) backups: Backups,
    pub(crate) clock: Arc<Clock>,
    pub(crate) config: Config,
    pub(crate) clients: Arc<Clients>,
    pub(crate) engine: Arc<dyn Durability>,
    pub(crate) engine_stats: Box<dyn Fn() -> Option<kvs::Stats> + Send + Sync>,
    pub(crate) committer: Arc<Committer>,
    /// Number of expired keys removed in the background, or after writes of keys with a TTL.
    pub(crate) expired_keys: Arc<Counter>,
    /// Number of keys removed because of the memory limit.
    pub(crate) evicted_keys: Arc<Counter>,
}

impl ServerHost {
    /// Returns false if the server refuses all writes because the disk has failed.
    pub(crate) fn is_writable(&self) -> bool {
        !self.committer.has_failed() && self.engine.poisoned().is_none()
    }

    fn persistence(&self, info: &mut Info<'_>) {
        let mut set = |name, value: String| info.set("Persistence", name, value);
        set("sync", sync_name(self.config.sync).to_owned());

        let backup = self.backups.status();
        let outcome = if backup.has_failed { "err" } else { "ok" };
        set(
            "rdb_bgsave_in_progress",
            u8::from(backup.running_since.is_some()).to_string(),
        );
        set("rdb_last_bgsave_status", outcome.to_owned());
        set("rdb_last_save_time", backup.saved_at_s.to_string());
        let changes = self.engine.applied().saturating_sub(backup.saved_position);
        set("rdb_changes_since_last_save", changes.to_string());
        set("rdb_saves", backup.count.to_string());
        if let Some(took) = backup.took {
            set("rdb_last_bgsave_time_sec", took.as_secs().to_string());
        }
        if let Some(since) = backup.running_since {
            let seconds = since.elapsed().as_secs();
            set("rdb_current_bgsave_time_sec", seconds.to_string());
        }

        set("applied_seq", self.engine.applied().to_string());
        set("acknowledged_seq", self.engine.acknowledged().to_string());
        set("writable", u8::from(self.is_writable()).to_string());
        if !self.is_writable() {
            set("aof_last_write_status", "err".to_owned());
        }
        if let Some(cause) = self.engine.poisoned() {
            set("poisoned", cause);
        }
        for (name, value) in (self.engine_stats)().iter().flat_map(info_fields) {
            set(name, value);
        }
    }
}

impl Host for ServerHost {
    fn receivers(&self, message: &Message) -> i64 {
        self.clients.receivers(message)
    }

    fn execute(&self, args: &[Bytes], context: &Context<'_>) -> commands::Result<Reply> {
        if args[0].eq_ignore_ascii_case(b"LASTSAVE") {
            return Ok(Reply::Integer(self.last_save_s().cast_signed()));
        }
        Host::execute(&*self.clients, args, context)
    }
}

impl ServerInfo for ServerHost {
    fn clients(&self) -> &Clients {
        &self.clients
    }

    fn start_backup(&self) -> Reply {
        self.backups.save_in_background()
    }

    fn last_save_s(&self) -> u64 {
        self.backups.status().saved_at_s
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.clients.info(sections);
        info.set_backend_defaults();
        info.set("Server", "kvs_server_version", env!("CARGO_PKG_VERSION"));
        info.set("Server", "engine", self.engine.kind());
        info.set("Server", "io_threads", self.config.threads);
        info.set("Server", "clock_skew_ms", self.clock.skew_ms());
        info.set("Stats", "expired_keys", self.expired_keys.get());
        info.set("Stats", "evicted_keys", self.evicted_keys.get());
        if info.wants("Persistence") {
            self.persistence(&mut info);
        }

        // The other engines must read all data to count it, so they count only if the client names
        // the section in INFO.
        let (data, now) = (self.engine.latest(), self.clock.now());
        match self.engine.kind() {
            EngineKind::Kvs if info.wants("Keyspace") || info.wants("Memory") => {
                info.set_data(&keyspace::Summary::read_engine(data, now));
            }
            _ if sections.iter().any(|name| name == "keyspace") => {
                info.set_data(&keyspace::Summary::read(data, now));
            }
            _ => {}
        }
        info.into_text()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        let sync = match sync_name(self.config.sync) {
            "interval" => "everysec",
            "never" => "no",
            other => other,
        };
        // Backup scripts build the path of the RDB file from these two.
        let dir = &self.config.redis_dir;
        let dir = dir.canonicalize().unwrap_or_else(|_| dir.clone());
        let mut parameters = self.clients.parameters();
        parameters.extend([
            ("appendfsync", sync.to_owned()),
            ("dir", dir.display().to_string()),
            ("dbfilename", self.config.rdb_name.display().to_string()),
        ]);

        let limits = super::local::budget(&self.config, self.engine.limits()).limits;
        parameters.extend(resp_server::size_parameters(limits, usize::MAX));
        parameters
    }
}
