//! The settings that CONFIG SET can change, under the names that Redis uses.

mod implied_limit;

pub use implied_limit::TooMuchData;

use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use commands::eviction::{MemoryLimit, Policy, Size};
use commands::{KeyspaceEvents, ScriptLimits};
use executor::DataSettings;
use resp::Reply;
use storage::Reader;
use storage::pool::MemoryPool;

use crate::ClientOptions;
use crate::config::{DataSize, parse_size};
use service::{Deployment, MemoryBudget, OpenFileLimitError, raise_open_file_limit};

/// The default of Redis.
const DEFAULT_LIST_NODE_SIZE: i64 = -2;
/// The number that stands for [`DataSize::Auto`].
const AUTO_DATA_SIZE: i64 = -1;
/// Length to which the name of a setting is cut, because an error reply quotes it.
const MAX_NAME_BYTES: usize = 64;

/// A setting. Each value is a number; that of the policy is its position in [`Policy::ALL`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    MaxClients,
    MaxMemory,
    MaxDataSize,
    MaxMemoryPolicy,
    SlowlogMicros,
    SlowlogEntries,
    IdleSeconds,
    KeyspaceEvents,
    MaxScriptSize,
    MaxScriptMillis,
    /// Has no effect. It only tunes the memory of Redis, but test suites must be able to set it.
    ListNodeSize,
}

impl Setting {
    pub(crate) const ALL: [Self; 11] = [
        Self::MaxClients,
        Self::MaxMemory,
        Self::MaxDataSize,
        Self::MaxMemoryPolicy,
        Self::SlowlogMicros,
        Self::SlowlogEntries,
        Self::IdleSeconds,
        Self::KeyspaceEvents,
        Self::MaxScriptSize,
        Self::MaxScriptMillis,
        Self::ListNodeSize,
    ];
    /// The settings about the data, which must be the same on all nodes of a cluster.
    pub(crate) const REPLICATED: [Self; 6] = [
        Self::MaxMemory,
        Self::MaxDataSize,
        Self::MaxMemoryPolicy,
        Self::KeyspaceEvents,
        Self::MaxScriptSize,
        Self::MaxScriptMillis,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::MaxClients => "maxclients",
            Self::MaxMemory => "maxmemory",
            Self::MaxDataSize => "max-data-size",
            Self::MaxMemoryPolicy => "maxmemory-policy",
            Self::SlowlogMicros => "slowlog-log-slower-than",
            Self::SlowlogEntries => "slowlog-max-len",
            Self::IdleSeconds => "timeout",
            Self::KeyspaceEvents => "notify-keyspace-events",
            Self::MaxScriptSize => "max-script-size",
            Self::MaxScriptMillis => "max-script-time-ms",
            Self::ListNodeSize => "list-max-ziplist-size",
        }
    }

    fn in_options(self, options: &ClientOptions) -> i64 {
        match self {
            Self::MaxClients => options.connection_limit().into(),
            Self::MaxMemory => options.max_memory.cast_signed(),
            Self::MaxDataSize => data_size_number(options.max_data_size),
            Self::MaxMemoryPolicy => options.max_memory_policy as i64,
            Self::SlowlogMicros => options.slowlog_log_slower_than,
            Self::SlowlogEntries => options.slowlog_max_len.into(),
            Self::IdleSeconds => options.idle_timeout_s.into(),
            Self::KeyspaceEvents => options.notify_keyspace_events.unwrap_or_default().0.into(),
            Self::MaxScriptSize => options.max_script_size.cast_signed(),
            Self::MaxScriptMillis => options.max_script_time_ms.into(),
            Self::ListNodeSize => DEFAULT_LIST_NODE_SIZE,
        }
    }

    fn parse(self, text: &[u8]) -> Result<i64, String> {
        let text = &*String::from_utf8_lossy(text);
        let number = |range: RangeInclusive<i64>| {
            let number = text.parse().ok().filter(|number| range.contains(number));
            number.ok_or_else(|| {
                format!(
                    "expected a number from {} to {}",
                    range.start(),
                    range.end()
                )
            })
        };

        match self {
            Self::MaxClients | Self::MaxScriptMillis => number(1..=u32::MAX.into()),
            Self::MaxMemory | Self::MaxScriptSize => Ok(parse_size(text)?.cast_signed()),
            Self::MaxDataSize => Ok(data_size_number(text.parse()?)),
            Self::MaxMemoryPolicy => {
                let names = Policy::ALL.map(Policy::name);
                let position = names
                    .iter()
                    .position(|name| text.eq_ignore_ascii_case(name));
                Ok(position.ok_or_else(|| format!("expected one of {}", names.join(", ")))? as i64)
            }
            Self::ListNodeSize => number(i32::MIN.into()..=i32::MAX.into()),
            Self::SlowlogMicros => number(-1..=i64::MAX),
            Self::SlowlogEntries | Self::IdleSeconds => number(0..=u32::MAX.into()),
            Self::KeyspaceEvents => Ok(text.parse::<KeyspaceEvents>()?.0.into()),
        }
    }

    pub(crate) fn show(self, value: i64) -> String {
        match self {
            Self::MaxMemoryPolicy => Policy::ALL[value as usize].name().to_owned(),
            Self::MaxDataSize if value == AUTO_DATA_SIZE => "auto".to_owned(),
            Self::MaxMemory | Self::MaxDataSize | Self::MaxScriptSize => {
                value.cast_unsigned().to_string()
            }
            Self::KeyspaceEvents => KeyspaceEvents(value as u16).to_string(),
            _ => value.to_string(),
        }
    }
}

/// The current values of the settings that can change while the server runs.
#[derive(Debug)]
pub struct Settings {
    values: [AtomicI64; Setting::ALL.len()],
    /// The values that the options gave.
    initial: [i64; Setting::ALL.len()],
    /// Number of connections that the program needs for other ports.
    other_connections: AtomicUsize,
    /// See [`ClientOptions::covered_connections`].
    covered_connections: usize,
    can_evict: AtomicBool,
    is_replicated: AtomicBool,
    memory: Arc<MemoryPool>,
    /// True while `maxmemory` does not limit the data of a cache; see [`implied_limit`].
    is_implied_limit_suspended: AtomicBool,
    /// See [`MemoryLimit::seed`].
    lru_seed: u64,
}

impl Settings {
    /// Returns the settings that `options` give.
    pub fn new(options: &ClientOptions) -> Self {
        let initial = Setting::ALL.map(|setting| setting.in_options(options));
        Self {
            values: initial.map(AtomicI64::new),
            initial,
            other_connections: 0.into(),
            covered_connections: options.covered_connections(),
            can_evict: true.into(),
            is_replicated: false.into(),
            memory: MemoryPool::new(options.memory_budget().ceilings(Deployment::Standalone)),
            is_implied_limit_suspended: false.into(),
            lru_seed: RandomState::new().hash_one(()),
        }
    }

    /// Returns the memory that the parts of the server share. Its limits follow `maxmemory`.
    pub fn memory(&self) -> &Arc<MemoryPool> {
        &self.memory
    }

    /// Returns the current memory budget.
    pub(crate) fn memory_budget(&self) -> MemoryBudget {
        MemoryBudget::new(self.get(Setting::MaxMemory).cast_unsigned())
    }

    /// Returns the resident memory that the process may have besides its pool, in bytes. It is
    /// unlimited if the engine does not count its own memory.
    pub(crate) fn expected_overhead_bytes(&self) -> u64 {
        if self.can_evict.load(Relaxed) {
            self.memory_budget().overhead_bytes(self.deployment())
        } else {
            u64::MAX
        }
    }

    /// Adapts the limits of the pool to the value `max_memory` of the setting.
    fn resize_memory(&self, max_memory: i64) {
        let ceilings = MemoryBudget::new(max_memory.cast_unsigned()).ceilings(self.deployment());
        if self.memory.ceilings() != ceilings {
            self.memory.set_ceilings(ceilings);
        }
    }

    #[inline]
    fn deployment(&self) -> Deployment {
        if self.is_replicated() {
            Deployment::Replicated
        } else {
            Deployment::Standalone
        }
    }

    /// Returns the current settings about the data.
    #[inline]
    pub fn data(&self) -> DataSettings {
        self.data_settings(|setting| self.get(setting))
    }

    /// Returns the settings about the data of a cluster, and adapts the memory pool to them. A
    /// node's Raft thread must not use [`Settings::data`], which can be a second old.
    ///
    /// `read` returns the [stored](commands::stored_settings) value of a setting. If it fails, the
    /// last known value counts.
    pub fn stored_data<E>(&self, read: impl Fn(&[u8]) -> Result<Option<Bytes>, E>) -> DataSettings {
        self.data_settings(|setting| {
            let value = match read(setting.name().as_bytes()) {
                Ok(stored) => self.with_stored(setting, stored.as_deref()),
                Err(_) => self.get(setting),
            };
            if setting == Setting::MaxMemory {
                self.resize_memory(value);
            }
            value
        })
    }

    #[inline]
    fn data_settings(&self, value: impl Fn(Setting) -> i64) -> DataSettings {
        let budget = MemoryBudget::new(value(Setting::MaxMemory).cast_unsigned());
        let policy = Policy::ALL[value(Setting::MaxMemoryPolicy) as usize];
        let memory_limit = MemoryLimit {
            max: Size {
                memory: budget.key_bytes(self.deployment()),
                data: match self.data_limit_with(&value) {
                    0 => u64::MAX,
                    bytes => bytes,
                },
            },
            is_budget_chosen: budget.is_chosen,
            budget_bytes: budget.bytes,
            policy,
            seed: self.lru_seed,
        };

        DataSettings {
            memory_limit: self.can_evict.load(Relaxed).then_some(memory_limit),
            keyspace_events: KeyspaceEvents(value(Setting::KeyspaceEvents) as u16),
            scripts: script_limits(value),
        }
    }

    /// Logs the limits that apply to the data in `reader` at the start, and warns if it exceeds
    /// them. In a cluster, the values that CONFIG SET has stored there override the options.
    pub fn log_limits(&self, reader: &dyn Reader) {
        let settings = if self.is_replicated() {
            self.stored_data(|name| commands::stored_settings::read(reader, name))
        } else {
            self.data()
        };

        if let Some(limit) = settings.memory_limit {
            tracing::info!("{}", limit.summary());
            if let Some(warning) = limit.budget_warning(reader) {
                tracing::warn!("{warning}");
            }
        }
    }

    /// Returns the current limit on the size of the data, in bytes; 0 for none.
    pub(crate) fn data_limit_bytes(&self) -> u64 {
        self.data_limit_with(|setting| self.get(setting))
    }

    #[inline]
    fn data_limit_with(&self, value: impl Fn(Setting) -> i64) -> u64 {
        match u64::try_from(value(Setting::MaxDataSize)) {
            Ok(bytes) => bytes,
            Err(_) if self.is_implied_limit_suspended.load(Relaxed) => 0,
            Err(_) => implied_limit::bytes(value),
        }
    }

    /// Turns off the limit on the data, and lets CONFIG SET refuse eviction, because the backend
    /// does not know the size of its data.
    pub fn forbid_memory_limit(&self) {
        self.can_evict.store(false, Relaxed);
    }

    /// Lets CONFIG SET store the settings about the data with it, so that they apply to all
    /// servers.
    pub fn replicate(&self) {
        self.is_replicated.store(true, Relaxed);
        self.resize_memory(self.get(Setting::MaxMemory));
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.is_replicated.load(Relaxed)
    }

    pub(crate) fn max_connections(&self) -> usize {
        self.get(Setting::MaxClients) as usize
    }

    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        // A negative threshold turns the slow log off.
        u64::try_from(self.get(Setting::SlowlogMicros))
            .is_ok_and(|micros| took >= Duration::from_micros(micros))
    }

    #[inline]
    pub(crate) fn get(&self, setting: Setting) -> i64 {
        self.values[setting as usize].load(Relaxed)
    }

    pub(crate) fn show(&self, setting: Setting) -> String {
        setting.show(self.get(setting))
    }

    pub(crate) fn set(&self, setting: Setting, value: i64) {
        if self.values[setting as usize].swap(value, Relaxed) == value {
            return;
        }
        tracing::info!(
            "CONFIG SET has changed {} to {}",
            setting.name(),
            setting.show(value)
        );

        if setting == Setting::MaxClients {
            self.warn_of_uncovered_connections();
        }
        if setting == Setting::MaxMemory {
            self.resize_memory(value);
            let available = MemoryBudget::new(0).bytes;
            if value.cast_unsigned() > available {
                tracing::warn!(
                    "the memory budget stays at the {available} bytes of the container or the machine: give it more memory, and restart the server"
                );
            }
        }
    }

    /// Logs a warning if the operator allows more connections than the memory budget covers.
    pub(crate) fn warn_of_uncovered_connections(&self) {
        let covered = self.covered_connections;
        if self.max_connections() > covered {
            tracing::warn!(
                "maxclients is {}, but the memory budget covers only {covered} connections, so a full store can exceed it: lower --max-connections, or restart with a larger --max-memory",
                self.max_connections()
            );
        }
    }

    /// Returns the text to store for a replicated setting. It is empty for the value of the
    /// option, so that the option counts again.
    pub(crate) fn to_stored(&self, setting: Setting, value: i64) -> Bytes {
        let differs = value != self.initial[setting as usize];
        if differs {
            setting.show(value).into()
        } else {
            Bytes::new()
        }
    }

    /// Returns the value of a replicated setting, given the text in the data.
    pub(crate) fn with_stored(&self, setting: Setting, stored: Option<&[u8]>) -> i64 {
        stored
            .and_then(|text| setting.parse(text).ok())
            .unwrap_or(self.initial[setting as usize])
    }

    /// Raises the limit on open files, and lowers the number of connections if it is still too low.
    pub(crate) fn fit_open_files(
        &self,
        other_connections: usize,
    ) -> Result<(), OpenFileLimitError> {
        self.other_connections.store(other_connections, Relaxed);
        let wanted = self.max_connections();
        let granted = self.possible_connections(wanted)?;
        if granted < wanted {
            tracing::warn!(
                wanted,
                granted,
                "the limit on open files (ulimit -n) allows fewer connections than wanted"
            );
            self.values[Setting::MaxClients as usize].store(granted as i64, Relaxed);
        }
        Ok(())
    }

    /// Returns how many of the `wanted` connections the limit on open files allows. If files are
    /// scarce, the other ports get at most half of them.
    fn possible_connections(&self, wanted: usize) -> Result<usize, OpenFileLimitError> {
        let others = self.other_connections.load(Relaxed);
        match raise_open_file_limit(wanted + others)? {
            None => Ok(wanted),
            Some(available) => Ok(wanted.min(available - others.min(available / 2))),
        }
    }

    /// `CONFIG SET name value ...`: changes all of these settings, or none.
    pub(crate) fn change(&self, args: &[Bytes]) -> Reply {
        match self.check(args) {
            Ok(changes) => {
                for (setting, value) in changes {
                    self.set(setting, value);
                }
                Reply::OK
            }
            Err(reply) => reply,
        }
    }

    /// Checks the names and values of CONFIG SET. The error is the reply for the client.
    pub(crate) fn check(&self, args: &[Bytes]) -> Result<Vec<(Setting, i64)>, Reply> {
        let (pairs, []) = args.as_chunks() else {
            return Err(Reply::error("ERR syntax error"));
        };

        let check = |[name, value]: &[Bytes; 2]| {
            let name = name[..name.len().min(MAX_NAME_BYTES)]
                .to_ascii_lowercase()
                .escape_ascii()
                .to_string();
            self.check_one(&name, value).map_err(|why| {
                Reply::error(format!(
                    "ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"
                ))
            })
        };
        pairs.iter().map(check).collect()
    }

    fn check_one(&self, name: &str, text: &[u8]) -> Result<(Setting, i64), String> {
        let Some(setting) = Setting::ALL
            .into_iter()
            .find(|setting| setting.name() == name)
        else {
            return Err(match name {
                "requirepass" => {
                    "use --password-file; the server reloads that file when it changes".to_owned()
                }
                "appendfsync" => {
                    "restart kvs-server with --sync; a cluster always syncs".to_owned()
                }
                _ => format!(
                    "only these settings can change: {}",
                    Setting::ALL.map(Setting::name).join(", ")
                ),
            });
        };

        let value = setting.parse(text)?;
        match setting {
            Setting::MaxMemoryPolicy
                if value != Policy::NoEviction as i64 && !self.can_evict.load(Relaxed) =>
            {
                Err("eviction needs the engine `kvs`".to_owned())
            }
            Setting::MaxDataSize if !matches!(value, 0 | AUTO_DATA_SIZE) && !self.can_evict.load(Relaxed) => {
                Err("a limit on the data needs the engine `kvs`".to_owned())
            }
            // Redis users expect this to limit the data. Local engines at least bound their caches.
            Setting::MaxMemory if value != 0 && self.is_replicated() && !self.can_evict.load(Relaxed) => Err(
                "with --store, nothing limits the data; --max-memory limits the server's own memory"
                    .to_owned(),
            ),
            Setting::MaxClients
                if self.possible_connections(value as usize).ok() != Some(value as usize) =>
            {
                Err("the limit on open files (ulimit -n) is too low".to_owned())
            }
            _ => Ok((setting, value)),
        }
    }
}

fn data_size_number(size: DataSize) -> i64 {
    match size {
        DataSize::Auto => AUTO_DATA_SIZE,
        DataSize::Bytes(bytes) => bytes.try_into().unwrap_or(i64::MAX),
    }
}

#[inline]
fn script_limits(value: impl Fn(Setting) -> i64) -> ScriptLimits {
    ScriptLimits {
        text_bytes: usize::try_from(value(Setting::MaxScriptSize)).unwrap_or(usize::MAX),
        time: Duration::from_millis(value(Setting::MaxScriptMillis).cast_unsigned()),
        ..ScriptLimits::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_after(settings: &Settings, changes: &'static str) -> MemoryLimit {
        let args = Vec::from_iter(changes.split(' ').map(Bytes::from));
        assert_eq!(settings.change(&args), Reply::OK);
        settings.data().memory_limit.unwrap()
    }

    #[test]
    fn maxmemory_limits_the_data_only_of_a_cache() {
        let settings = Settings::new(&ClientOptions::default());
        for (changes, expected) in [
            ("maxmemory-policy allkeys-lru", u64::MAX),
            ("maxmemory 1mb", 1 << 20),
            ("maxmemory-policy volatile-ttl", 1 << 20),
            ("max-data-size 5mb", 5 << 20),
            ("max-data-size 0", u64::MAX),
            ("max-data-size auto", 1 << 20),
            ("maxmemory-policy noeviction", u64::MAX),
        ] {
            let limit = limit_after(&settings, changes);
            assert_eq!(limit.max.data, expected, "{changes}");
        }
    }
}
