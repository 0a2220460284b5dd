//! The text of INFO, and the fields of INFO and CONFIG GET that both servers have.
//!
//! INFO has each field of Valkey 9.1 that has a true value here. `info/absent.txt` lists the
//! others.

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::UNIX_EPOCH;

use commands::eviction::MemoryLimit;
use commands::keyspace::{KEY_OVERHEAD_BYTES, KeyCount, Summary, VALUE_OVERHEAD_BYTES};
use commands::{REDIS_VERSION, lookups};
use storage::pool::Part;

use crate::Clients;
use crate::settings::Setting;
use crate::state::SubscriptionKind;
use crate::stats::CommandUsage;
use service::Address;
use service::process::{Usage, operating_system, system_memory_bytes};

/// The title of a section, and the names and values of its fields.
type Section = (&'static str, Vec<Field>);
type Field = (Cow<'static, str>, Cow<'static, str>);

/// The fields that never change. Most count things that this server never does, such as forking.
static CONSTANTS: LazyLock<Vec<Section>> = LazyLock::new(|| {
    let section = |text: &'static str| {
        let mut lines = text.lines();
        let title = lines.next()?;
        let fields = lines.filter_map(|line| line.split_once(':'));
        Some((
            title,
            fields
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        ))
    };
    include_str!("info/constants.txt")
        .split("# ")
        .filter_map(section)
        .collect()
});

/// The highest `used_memory` that this process has reported, or its peak resident memory.
static PEAK_BYTES: AtomicU64 = AtomicU64::new(0);

/// The reply to INFO while it is being collected.
#[derive(Debug, Default)]
pub struct Info<'a> {
    /// The arguments of INFO, in lower case.
    requested: &'a [String],
    sections: Vec<Section>,
    memory_limit: Option<MemoryLimit>,
}

impl Info<'_> {
    /// Returns true if the client asked for `section`. Use it to skip fields that are expensive to
    /// compute.
    pub fn wants(&self, section: &str) -> bool {
        let is_named = |name: &str| {
            self.requested
                .iter()
                .any(|argument| argument.eq_ignore_ascii_case(name))
        };
        let wants_default = self.requested.is_empty() || is_named("default");
        is_named(section)
            || is_named("all")
            || is_named("everything")
            || (wants_default && section != "Commandstats")
    }

    /// Adds or replaces a field, if the client asked for its section. Line breaks in `value` become
    /// spaces.
    pub fn set(&mut self, section: &'static str, name: &str, value: impl Display) {
        let Some(fields) = self.section(section) else {
            return;
        };

        let mut value = value.to_string();
        if value.bytes().any(|byte| matches!(byte, b'\r' | b'\n')) {
            value = value.replace(['\r', '\n'], " ");
        }
        match fields.iter_mut().find(|(other, _)| other == name) {
            Some((_, old)) => *old = value.into(),
            None => fields.push((name.to_owned().into(), value.into())),
        }
    }

    /// Returns the fields of a section, which it adds if necessary; `None` if the client did not
    /// ask for it.
    fn section(&mut self, title: &'static str) -> Option<&mut Vec<Field>> {
        let known = self.sections.iter().position(|(other, _)| *other == title);
        let position = known.or_else(|| {
            self.wants(title).then(|| {
                self.sections.push((title, Vec::new()));
                self.sections.len() - 1
            })
        })?;
        Some(&mut self.sections[position].1)
    }

    /// Adds the [`CONSTANTS`], and the sections that may stay empty.
    fn set_constants(&mut self) {
        for (title, constants) in &*CONSTANTS {
            if let Some(fields) = self.section(title) {
                fields.extend_from_slice(constants);
            }
        }
    }

    /// Adds the fields of a server that has made no backup, has no log index and can write. A
    /// backend then replaces those that it knows better. A script sees none of them.
    pub fn set_backend_defaults(&mut self) {
        for (name, value) in [
            ("rdb_bgsave_in_progress", "0"),
            ("rdb_last_save_time", "0"),
            ("rdb_last_bgsave_status", "ok"),
            ("rdb_last_bgsave_time_sec", "-1"),
            ("rdb_current_bgsave_time_sec", "-1"),
            ("rdb_saves", "0"),
            ("aof_last_write_status", "ok"),
        ] {
            self.set("Persistence", name, value);
        }
        self.set("Replication", "master_repl_offset", 0);
    }

    /// Adds the size of the data, and the number of keys in each database.
    pub fn set_data(&mut self, summary: &commands::Result<Summary>) {
        let summary = match summary {
            Ok(summary) => summary,
            Err(error) => return self.set("Keyspace", "error", error),
        };

        self.set(
            "Memory",
            "used_memory_dataset",
            summary.footprint.data_bytes(),
        );
        // Alerts for Redis expect `used_memory` to reach `maxmemory` when writes are rejected.
        if let Some(limit) = self.memory_limit {
            self.set_used_memory(limit.used_memory(&summary.footprint));
        }

        for KeyCount {
            database,
            keys,
            expiring,
        } in &summary.counts
        {
            // Tools need the field `avg_ttl`. As in Redis, 0 means that the average is unknown.
            let value = format_args!("keys={keys},expires={expiring},avg_ttl=0");
            self.set("Keyspace", &format!("db{database}"), value);
        }
    }

    /// Adds a size in bytes, and the same size for people as `name_human`.
    fn set_memory(&mut self, name: &str, bytes: u64) {
        self.set("Memory", name, bytes);
        self.set("Memory", &format!("{name}_human"), human_size(bytes));
    }

    /// Adds `used_memory` and its peak.
    fn set_used_memory(&mut self, bytes: u64) {
        let peak = PEAK_BYTES.fetch_max(bytes, Relaxed).max(bytes);
        self.set_memory("used_memory", bytes);
        self.set_memory("used_memory_peak", peak);

        let percent = 100.0 * bytes as f64 / peak.max(1) as f64;
        self.set("Memory", "used_memory_peak_perc", format!("{percent:.2}%"));
    }

    /// Adds the memory and the processor time of the process, if the system reports them.
    /// `fragmentation_bytes` is the resident memory that no allocation uses.
    fn set_process(&mut self, fragmentation_bytes: u64) {
        if let Some(usage) = Usage::read() {
            PEAK_BYTES.fetch_max(usage.peak_resident_bytes, Relaxed);
            self.set_used_memory(usage.resident_bytes);
            self.set_memory("used_memory_rss", usage.resident_bytes);

            let allocated = usage.resident_bytes.saturating_sub(fragmentation_bytes);
            let ratio = usage.resident_bytes as f64 / allocated.max(1) as f64;
            self.set("Memory", "mem_fragmentation_ratio", format!("{ratio:.2}"));
            self.set("Memory", "mem_fragmentation_bytes", fragmentation_bytes);

            self.set("CPU", "used_cpu_sys", usage.system_seconds);
            self.set("CPU", "used_cpu_user", usage.user_seconds);
        }
        if let Some(bytes) = system_memory_bytes() {
            self.set_memory("total_system_memory", bytes);
        }
    }

    /// Returns the text of the reply.
    pub fn into_text(self) -> String {
        let mut text = String::new();
        for (title, fields) in &self.sections {
            let separator = if text.is_empty() { "" } else { "\r\n" };
            text.extend([separator, "# ", title, "\r\n"]);
            for (name, value) in fields {
                text.extend([name, ":", value, "\r\n"]);
            }
        }
        text
    }
}

impl Clients {
    /// Returns the fields of INFO about the process and its connections. `requested` are the
    /// arguments of INFO.
    pub fn info<'a>(&self, requested: &'a [String]) -> Info<'a> {
        let mut info = Info {
            requested,
            memory_limit: self.settings().data().memory_limit,
            ..Info::default()
        };

        // Some tools expect the version in the first line.
        info.set("Server", "redis_version", REDIS_VERSION);
        info.set_constants();
        info.set(
            "Cluster",
            "cluster_enabled",
            u8::from(self.emulates_cluster()),
        );
        if info.wants("Server") {
            self.describe_server(&mut info);
        }
        if info.wants("Memory") || info.wants("CPU") {
            self.describe_memory(&mut info);
        }
        self.describe_errors(&mut info);
        if info.wants("Clients") {
            self.describe_connections(&mut info);
        }
        if info.wants("Stats") {
            self.describe_load(&mut info);
        }

        if info.wants("Commandstats") {
            self.describe_commands(&mut info);
        }
        info
    }

    fn describe_commands(&self, info: &mut Info<'_>) {
        for CommandUsage { name, calls, took } in self.stats.commands.used() {
            let micros = took.as_micros();
            let per_call = micros as f64 / calls as f64;
            let value = format_args!("calls={calls},usec={micros},usec_per_call={per_call:.2}");
            info.set("Commandstats", &format!("cmdstat_{name}"), value);
        }
    }

    fn describe_server(&self, info: &mut Info<'_>) {
        static SYSTEM: LazyLock<String> = LazyLock::new(operating_system);

        let mut set = |name: &str, value: &dyn Display| info.set("Server", name, value);
        set("redis_mode", &self.options.mode());
        set("server_mode", &self.options.mode());
        set("os", &*SYSTEM);
        set("arch_bits", &usize::BITS);
        let is_linux = cfg!(target_os = "linux");
        set(
            "multiplexing_api",
            &if is_linux { "epoll" } else { "kqueue" },
        );

        set("process_id", &std::process::id());
        set("run_id", &self.run_id);
        let executable = std::env::current_exe().unwrap_or_default();
        set("executable", &executable.display());
        set("config_file", &command_line::config_path().display());

        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let uptime_s = self.started.elapsed().as_secs();
        set("server_time_usec", &now.as_micros());
        set("uptime_in_seconds", &uptime_s);
        set("uptime_in_days", &(uptime_s / (24 * 60 * 60)));

        set("tcp_port", &self.port());
        for (number, address) in self.options.addresses().enumerate() {
            set(&format!("listener{number}"), &self.listener(&address));
        }
    }

    fn listener(&self, address: &Address) -> String {
        let Some(addr) = address.tcp() else {
            return format!("name=unix,bind={address}");
        };
        let has_tls = self.options.client_tls_cert.is_some();
        let name = if has_tls { "tls" } else { "tcp" };
        format!("name={name},bind={},port={}", addr.ip(), addr.port())
    }

    fn describe_connections(&self, info: &mut Info<'_>) {
        let mut subscribed = 0;
        let mut watching = 0;
        for client in self.open() {
            let session = &client.last_activity.lock().session;
            subscribed += usize::from(session.is_subscribed());
            watching += usize::from(session.watched_keys > 0);
        }

        for (name, count) in [
            ("connected_clients", self.stats.connected.load(Relaxed)),
            ("blocked_clients", self.waiters().blocked.load(Relaxed)),
            ("tracking_clients", self.trackers.clients()),
            ("pubsub_clients", subscribed),
            ("watching_clients", watching),
            ("total_blocking_keys", self.waiters().key_count()),
        ] {
            info.set("Clients", name, count);
        }
        info.set("Clients", "maxclients", self.settings().max_connections());
    }

    fn describe_memory(&self, info: &mut Info<'_>) {
        let settings = self.settings();
        info.set_process(settings.memory().used(Part::Fragmentation));

        let used = |part| settings.memory().used(part);
        for part in Part::ALL {
            // As in Redis, a client's memory includes its subscriptions and watched keys.
            let (name, bytes) = match part {
                Part::Clients => ("clients_normal", used(part) + used(Part::Sessions)),
                Part::Sessions => continue,
                part => (part.name(), used(part)),
            };
            info.set("Memory", &format!("mem_{name}"), bytes);
        }

        let policy = settings.show(Setting::MaxMemoryPolicy);
        info.set_memory("maxmemory", settings.memory_budget().bytes);
        info.set_memory("max_data_size", settings.data_limit_bytes());
        info.set("Memory", "maxmemory_policy", policy);
    }

    fn describe_load(&self, info: &mut Info<'_>) {
        let stats = &self.stats;
        let mut set = |name, value: &dyn Display| info.set("Stats", name, value);

        set("total_commands_processed", &stats.commands.total_calls());
        for (name, counter) in [
            ("total_connections_received", &stats.accepted),
            ("total_net_input_bytes", &stats.bytes_in),
            ("total_net_output_bytes", &stats.bytes_out),
            ("total_reads_processed", &stats.reads),
            ("total_writes_processed", &stats.writes),
            ("rejected_connections", &stats.rejected),
            ("evicted_clients", &stats.evicted),
            ("protocol_errors", &stats.protocol_errors),
            ("acl_access_denied_auth", &stats.auth_failures),
        ] {
            set(name, &counter.load(Relaxed));
        }
        set("keyspace_hits", &lookups::hits());
        set("keyspace_misses", &lookups::misses());

        let rates = *stats.rates.lock();
        let kib = |bytes: f64| format!("{:.2}", bytes / 1024.0);
        set("instantaneous_ops_per_sec", &rates.commands.round());
        set("instantaneous_input_kbps", &kib(rates.bytes_in));
        set("instantaneous_output_kbps", &kib(rates.bytes_out));

        set("tracking_total_items", &self.trackers.reads());
        set("tracking_total_keys", &self.trackers.keys());
        set("tracking_total_prefixes", &self.trackers.prefixes());

        for (name, kind) in [
            ("pubsub_channels", SubscriptionKind::Channel),
            ("pubsub_patterns", SubscriptionKind::Pattern),
            ("pubsubshard_channels", SubscriptionKind::Shard),
        ] {
            set(name, &self.subscribers.table.lock().count(kind));
        }
    }

    fn describe_errors(&self, info: &mut Info<'_>) {
        let errors = self.stats.errors.lock().clone();
        info.set("Stats", "total_error_replies", errors.total);
        info.set("Stats", "acl_access_denied_cmd", errors.denied_commands);
        info.set("Stats", "acl_access_denied_key", errors.denied_keys);
        info.set("Stats", "acl_access_denied_channel", errors.denied_channels);

        for (code, count) in errors.by_code {
            let name = format!("errorstat_{code}");
            info.set("Errorstats", &name, format_args!("count={count}"));
        }
    }

    /// Returns the parameters of CONFIG GET that both servers have.
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let fixed = [
            // redis-benchmark needs `appendonly` and `save`.
            ("appendonly", "yes".to_owned()),
            ("save", String::new()),
            (
                "cluster-enabled",
                if self.emulates_cluster() { "yes" } else { "no" }.to_owned(),
            ),
            ("databases", commands::Database::COUNT.to_string()),
            (
                "maxmemory-clients",
                self.options.client_memory_bytes().to_string(),
            ),
            ("port", self.port().to_string()),
        ];
        let changeable =
            Setting::ALL.map(|setting| (setting.name(), self.settings().show(setting)));
        fixed.into_iter().chain(changeable).collect()
    }

    /// Returns the memory budget of all connections together, in bytes.
    pub fn memory_budget_bytes(&self) -> usize {
        self.options.client_memory_bytes()
    }

    fn port(&self) -> u16 {
        self.options.tcp_addr().map_or(0, |addr| addr.port())
    }
}

/// Returns the parameters of CONFIG GET that give the longest key, string and argument, in bytes.
pub fn size_parameters(
    limits: storage::Limits,
    argument_bytes: usize,
) -> [(&'static str, String); 3] {
    let string_bytes = limits.value_bytes - VALUE_OVERHEAD_BYTES;
    [
        ("max-key-size", limits.key_bytes - KEY_OVERHEAD_BYTES),
        ("max-string-size", string_bytes),
        ("proto-max-bulk-len", argument_bytes.min(string_bytes)),
    ]
    .map(|(name, bytes)| (name, bytes.to_string()))
}

/// Formats a size as Redis does, such as `1.50M`.
fn human_size(bytes: u64) -> String {
    let units = [
        ('T', 1_u64 << 40),
        ('G', 1 << 30),
        ('M', 1 << 20),
        ('K', 1 << 10),
    ];
    match units.into_iter().find(|&(_, size)| bytes >= size) {
        Some((unit, size)) => format!("{:.2}{unit}", bytes as f64 / size as f64),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(requested: &[&str]) -> String {
        let requested: Vec<_> = requested.iter().map(|&name| name.to_owned()).collect();
        let mut info = Info {
            requested: &requested,
            ..Info::default()
        };
        info.set("Server", "a", 1);
        info.set("Commandstats", "b", 2);
        info.set("Server", "a", "two\nlines");
        info.into_text()
    }

    #[test]
    fn sizes_for_people_use_binary_units() {
        assert_eq!(
            [0, 1023, 1024, 3 << 19].map(human_size),
            ["0B", "1023B", "1.00K", "1.50M"]
        );
    }

    #[test]
    fn info_contains_only_the_requested_sections() {
        let server = "# Server\r\na:two lines\r\n";
        let commands = "# Commandstats\r\nb:2\r\n";
        assert_eq!(text(&[]), server);
        assert_eq!(text(&["commandstats"]), commands);
        assert_eq!(text(&["all"]), format!("{server}\r\n{commands}"));
        assert_eq!(text(&["other"]), "");
    }
}
