//! The server's data for its sessions: the password check, INFO and CONFIG GET.

use std::process;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use commands::{ServerInfo, keyspace};
use storage::Durability;

use super::committer::Committer;
use super::config::{Config, sync_name};
use super::decider::wall_clock_ms;
use super::stats::{Stats, resident_bytes};

/// The Redis version whose commands are supported. Some clients choose their commands according to this version.
const REDIS_VERSION: &str = "7.0.0";

/// Names and values in a section of INFO.
type Fields = Vec<(&'static str, String)>;

pub(crate) struct ServerHost {
    pub(crate) config: Config,
    pub(crate) port: u16,
    pub(crate) engine: Arc<dyn Durability>,
    pub(crate) engine_stats: Box<dyn Fn() -> Vec<(&'static str, String)> + Send + Sync>,
    pub(crate) committer: Arc<Committer>,
    pub(crate) stats: Arc<Stats>,
}

impl ServerHost {
    fn server(&self) -> Fields {
        vec![
            ("redis_version", REDIS_VERSION.to_owned()),
            ("redis_mode", "standalone".to_owned()),
            ("kvs_server_version", env!("CARGO_PKG_VERSION").to_owned()),
            ("process_id", process::id().to_string()),
            ("tcp_port", self.port.to_string()),
            ("uptime_in_seconds", self.stats.uptime_s().to_string()),
            ("engine", self.engine.kind().to_string()),
            ("io_threads", self.config.threads.to_string()),
        ]
    }

    fn clients(&self) -> Fields {
        let connected = self.stats.clients.connected.load(Ordering::Relaxed);
        vec![
            ("connected_clients", connected.to_string()),
            // This server has no blocking commands, but `redis-cli --stat` needs this field.
            ("blocked_clients", "0".to_owned()),
            ("maxclients", self.config.max_connections.to_string()),
        ]
    }

    fn memory(&self) -> Fields {
        let resident = resident_bytes().to_string();
        let clients = self.stats.clients.memory_bytes.load(Ordering::Relaxed);
        vec![
            ("used_memory", resident.clone()),
            ("used_memory_rss", resident),
            ("mem_clients_normal", clients.to_string()),
        ]
    }

    fn persistence(&self) -> Fields {
        let mut fields = vec![
            ("loading", "0".to_owned()),
            ("sync", sync_name(self.config.sync).to_owned()),
            ("applied_seq", self.engine.applied().to_string()),
            ("acknowledged_seq", self.engine.acknowledged().to_string()),
            (
                "writable",
                u8::from(!self.committer.has_failed()).to_string(),
            ),
        ];
        if let Some(cause) = self.engine.poisoned() {
            fields.push(("poisoned", cause.replace(['\r', '\n'], " ")));
        }
        fields.extend((self.engine_stats)());
        fields
    }

    fn counters(&self) -> Fields {
        let (stats, clients) = (&self.stats, &self.stats.clients);
        [
            ("total_connections_received", &clients.accepted),
            ("total_commands_processed", &stats.requests),
            ("total_net_input_bytes", &clients.bytes_in),
            ("total_net_output_bytes", &clients.bytes_out),
            ("rejected_connections", &clients.rejected),
            ("evicted_clients", &clients.evicted),
            ("expired_keys", &stats.expired),
            ("protocol_errors", &clients.protocol_errors),
        ]
        .into_iter()
        .map(|(name, counter)| (name, counter.load(Ordering::Relaxed).to_string()))
        .collect()
    }

    fn keyspace(&self) -> Fields {
        const NAMES: [&str; 16] = [
            "db0", "db1", "db2", "db3", "db4", "db5", "db6", "db7", "db8", "db9", "db10", "db11",
            "db12", "db13", "db14", "db15",
        ];
        match keyspace::counts(self.engine.latest(), wall_clock_ms()) {
            Ok(counts) => counts
                .iter()
                .map(|count| {
                    (
                        NAMES[usize::from(count.database.number())],
                        count.info_field().1,
                    )
                })
                .collect(),
            Err(error) => vec![("error", error.to_string().replace(['\r', '\n'], " "))],
        }
    }
}

/// The title of a section of INFO, and the function that returns its fields.
type Section = (&'static str, fn(&ServerHost) -> Fields);

/// Returns true if INFO should show a section. `names` are the requested sections in lower case.
fn is_wanted(names: &[String], title: &str) -> bool {
    let is_named = |name: &str| names.iter().any(|wanted| wanted == name);
    let is_default = names.is_empty() || is_named("default");
    // Counting the keys takes long, so the section `Keyspace` is shown only on request.
    is_named(&title.to_lowercase())
        || is_named("all")
        || is_named("everything")
        || (is_default && title != "Keyspace")
}

impl ServerInfo for ServerHost {
    fn requires_password(&self) -> bool {
        self.config.password.is_some()
    }

    fn authenticate(&self, user: &[u8], password: &[u8]) -> bool {
        match &self.config.password {
            // Check the password for every user name, so that the time does not reveal whether the user exists.
            Some(expected) => expected.matches(password) & (user == b"default"),
            None => user == b"default",
        }
    }

    fn info(&self, sections: &[String]) -> String {
        let all: [Section; 6] = [
            ("Server", Self::server),
            ("Clients", Self::clients),
            ("Memory", Self::memory),
            ("Persistence", Self::persistence),
            ("Stats", Self::counters),
            ("Keyspace", Self::keyspace),
        ];
        let chosen = all.iter().filter(|(title, _)| is_wanted(sections, title));
        let texts = chosen.map(|(title, fields)| {
            let fields = fields(self).into_iter();
            let lines = fields.map(|(name, value)| format!("{name}:{value}\r\n"));
            format!("# {title}\r\n{}", lines.collect::<String>())
        });
        texts.collect::<Vec<_>>().join("\r\n")
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        // The fields `save` and `appendonly` are needed by redis-benchmark.
        vec![
            ("appendonly", "yes".to_owned()),
            (
                "appendfsync",
                match sync_name(self.config.sync) {
                    "interval" => "everysec".to_owned(),
                    "never" => "no".to_owned(),
                    other => other.to_owned(),
                },
            ),
            ("databases", commands::Database::COUNT.to_string()),
            ("dir", self.config.data_dir.display().to_string()),
            ("maxclients", self.config.max_connections.to_string()),
            ("port", self.port.to_string()),
            (
                "proto-max-bulk-len",
                self.config.max_value_bytes.to_string(),
            ),
            ("save", String::new()),
            (
                "timeout",
                self.config
                    .idle_timeout
                    .map_or(0, |timeout| timeout.as_secs())
                    .to_string(),
            ),
        ]
    }

    fn version(&self) -> &'static str {
        REDIS_VERSION
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_omits_the_keyspace_section_unless_requested() {
        for (names, server, keyspace) in [
            (&[][..], true, false),
            (&["default"], true, false),
            (&["keyspace"], false, true),
            (&["all"], true, true),
        ] {
            let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
            assert_eq!(is_wanted(&names, "Server"), server);
            assert_eq!(is_wanted(&names, "Keyspace"), keyspace);
        }
    }
}
