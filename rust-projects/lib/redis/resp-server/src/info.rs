//! The text of INFO, and the fields of INFO and CONFIG GET that both servers have. Fields have the
//! names that Redis uses.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use commands::eviction::MemoryLimit;
use commands::keyspace::{KeyCount, Summary};
use commands::{REDIS_VERSION, lookups};
use storage::pool::Part;

use crate::Clients;
use crate::process::{Usage, system_memory_bytes};
use crate::settings::Setting;
use crate::stats::CommandUsage;

/// The highest `used_memory` that this process has reported, or its peak resident memory.
static PEAK_BYTES: AtomicU64 = AtomicU64::new(0);

/// The reply to INFO while it is being collected.
#[derive(Debug, Default)]
pub struct Info<'a> {
    /// The arguments of INFO, in lower case.
    requested: &'a [String],
    /// The title of each section, and the names and values of its fields.
    sections: Vec<(&'static str, Vec<(String, String)>)>,
    memory_limit: Option<MemoryLimit>,
    resident_bytes: u64,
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
        if !self.wants(section) {
            return;
        }

        let known = self
            .sections
            .iter()
            .position(|(title, _)| *title == section);
        let position = known.unwrap_or_else(|| {
            self.sections.push((section, Vec::new()));
            self.sections.len() - 1
        });

        let (_, fields) = &mut self.sections[position];
        fields.retain(|(other, _)| other != name);
        fields.push((
            name.to_owned(),
            value.to_string().replace(['\r', '\n'], " "),
        ));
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
            self.set_used_memory(limit.share_of_budget(&summary.footprint));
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

    /// Adds `used_memory`, and the fields that Redis derives from it.
    fn set_used_memory(&mut self, bytes: u64) {
        let peak = PEAK_BYTES.fetch_max(bytes, Relaxed).max(bytes);
        let ratio = self.resident_bytes as f64 / bytes.max(1) as f64;
        self.set_memory("used_memory", bytes);
        self.set_memory("used_memory_peak", peak);
        self.set("Memory", "mem_fragmentation_ratio", format!("{ratio:.2}"));
    }

    /// Adds the memory and the processor time of the process, if the system reports them.
    fn set_process(&mut self) {
        if let Some(usage) = Usage::read() {
            self.resident_bytes = usage.resident_bytes;
            PEAK_BYTES.fetch_max(usage.peak_resident_bytes, Relaxed);
            self.set_used_memory(usage.resident_bytes);
            self.set_memory("used_memory_rss", usage.resident_bytes);
            self.set("CPU", "used_cpu_sys", usage.system_seconds);
            self.set("CPU", "used_cpu_user", usage.user_seconds);
            // The server never forks.
            self.set("CPU", "used_cpu_sys_children", 0);
            self.set("CPU", "used_cpu_user_children", 0);
        }
        if let Some(bytes) = system_memory_bytes() {
            self.set_memory("total_system_memory", bytes);
        }
    }

    /// Returns the text of the reply.
    pub fn into_text(self) -> String {
        let sections = self.sections.iter().map(|(title, fields)| {
            let lines = fields
                .iter()
                .map(|(name, value)| format!("{name}:{value}\r\n"));
            format!("# {title}\r\n{}", lines.collect::<String>())
        });
        sections.collect::<Vec<_>>().join("\r\n")
    }
}

impl Clients {
    /// Returns the fields of INFO about the process and its connections. `requested` are the
    /// arguments of INFO.
    pub fn info<'a>(&self, requested: &'a [String]) -> Info<'a> {
        let settings = self.settings();
        let stats = &self.stats;
        let mut info = Info {
            requested,
            memory_limit: settings.memory_limit(),
            ..Info::default()
        };

        info.set("Server", "redis_version", REDIS_VERSION);
        info.set("Server", "redis_mode", "standalone");
        info.set("Server", "os", std::env::consts::OS);
        info.set("Server", "process_id", std::process::id());
        info.set("Server", "tcp_port", self.port());
        let uptime_s = self.started.elapsed().as_secs();
        info.set("Server", "uptime_in_seconds", uptime_s);
        info.set("Server", "uptime_in_days", uptime_s / (24 * 60 * 60));

        info.set(
            "Clients",
            "connected_clients",
            stats.connected.load(Relaxed),
        );
        let blocked = self.waiters().blocked.load(Relaxed);
        info.set("Clients", "blocked_clients", blocked);
        info.set("Clients", "tracking_clients", self.trackers.clients());
        info.set("Clients", "maxclients", settings.max_connections());

        info.set_process();
        for part in Part::ALL {
            let name = match part {
                Part::Clients => "mem_clients_normal".to_owned(),
                part => format!("mem_{}", part.name()),
            };
            info.set("Memory", &name, settings.memory().used(part));
        }
        info.set_memory("maxmemory", settings.memory_budget().bytes);
        info.set_memory(
            "max_data_size",
            settings.get(Setting::MaxDataSize).cast_unsigned(),
        );
        let policy = settings.show(Setting::MaxMemoryPolicy);
        info.set("Memory", "maxmemory_policy", policy);

        info.set("Persistence", "loading", 0);

        info.set(
            "Stats",
            "total_commands_processed",
            stats.commands.total_calls(),
        );
        for (name, value) in [
            ("instantaneous_ops_per_sec", &stats.commands_per_second),
            ("total_connections_received", &stats.accepted),
            ("total_net_input_bytes", &stats.bytes_in),
            ("total_net_output_bytes", &stats.bytes_out),
            ("rejected_connections", &stats.rejected),
            ("evicted_clients", &stats.evicted),
            ("protocol_errors", &stats.protocol_errors),
            ("acl_access_denied_auth", &stats.auth_failures),
        ] {
            info.set("Stats", name, value.load(Relaxed));
        }
        info.set("Stats", "tracking_total_items", self.trackers.reads());
        info.set("Stats", "keyspace_hits", lookups::hits());
        info.set("Stats", "keyspace_misses", lookups::misses());

        // For clients, `master` means that the server accepts writes. Every node of a cluster does.
        info.set("Replication", "role", "master");

        for CommandUsage { name, calls, took } in stats.commands.used() {
            let micros = took.as_micros();
            let per_call = micros as f64 / calls as f64;
            let value = format_args!("calls={calls},usec={micros},usec_per_call={per_call:.2}");
            info.set("Commandstats", &format!("cmdstat_{name}"), value);
        }
        info
    }

    /// Returns the parameters of CONFIG GET that both servers have.
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let fixed = [
            // redis-benchmark needs `appendonly` and `save`.
            ("appendonly", "yes".to_owned()),
            ("save", String::new()),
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
