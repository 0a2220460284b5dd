//! Fills a disk in many ways, and frees it by deleting and trimming.

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use storage::file::fault::CrashMode;

use super::*;

const DISK_BYTES: u64 = 1 << 20;
const SEGMENT_BYTES: u64 = 32 << 10;

/// A server on a small disk. Its background work runs only when a request is refused.
struct SmallServer {
    client: Client<TcpStream>,
    server: TestServer,
}

impl SmallServer {
    fn start_on(disk: FaultFs) -> Self {
        disk.set_capacity(Some(DISK_BYTES));
        let options = Options {
            sync: SyncPolicy::Never,
            segment_bytes: SEGMENT_BYTES,
            reserve_bytes: 4 * SEGMENT_BYTES,
            background: false,
            files: Arc::new(disk.clone()),
            ..Options::default()
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();

        let server = TestServer::start_on(disk, engine, &[]);
        let client = server.client();
        Self { client, server }
    }

    /// Starts a new server on the disk, as after a crash.
    fn restart(self) -> Self {
        self.server.engine.sync().unwrap();
        Self::start_on(self.server.disk.fork().crash(CrashMode::LoseAll))
    }

    /// Sends commands as a transaction. Returns false if the disk is too full, also after the
    /// background work.
    fn accepts(&mut self, commands: &[String]) -> bool {
        self.accepts_at_once(commands) || {
            self.work_in_background();
            self.accepts_at_once(commands)
        }
    }

    fn accepts_at_once(&mut self, commands: &[String]) -> bool {
        call(&mut self.client, "MULTI");
        for command in commands {
            call(&mut self.client, command);
        }

        match call(&mut self.client, "EXEC") {
            Reply::Error(error) if error.starts_with("ERR disk full") => false,
            Reply::Array(replies) if !replies.iter().any(|it| matches!(it, Reply::Error(_))) => {
                true
            }
            other => panic!("{other:?}"),
        }
    }

    /// Removes expired keys and the records of deleted collections, and compacts.
    fn work_in_background(&self) {
        loop {
            let _ = self.server.engine.maintain();
            let before = self.server.engine.applied();
            LockedStore::new(&self.server.store).expire(Reads::MayWait);
            if self.server.engine.applied() == before {
                return;
            }
        }
    }

    /// Stores ever smaller values, like a worker that also moves a job, until all are refused.
    fn consume_greedily(&mut self) {
        for bytes in [5000, 300] {
            let append = format!("RPUSH results {}", "x".repeat(bytes));
            let request = [append, "RPOPLPUSH jobs jobs".into()];
            let accepted = (0..1000).take_while(|_| self.accepts(&request)).count();
            assert!(accepted < 1000, "the disk never fills up");
        }
    }

    /// Returns how many bytes of new values the server accepts.
    fn room(&mut self) -> u64 {
        let set = |number| [format!("SET room:{number} {:01000}", 0)];
        (0..).take_while(|&n| self.accepts(&set(n))).count() as u64 * 1000
    }
}

/// A way to store data, with a way to remove it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Load {
    Strings,
    DeletedSet,
    ExpiredHash,
    ShrunkHash,
    TrimmedSortedSet,
    TrimmedList,
    TrimmedStream,
}

impl Load {
    const ALL: [Self; 7] = [
        Self::Strings,
        Self::DeletedSet,
        Self::ExpiredHash,
        Self::ShrunkHash,
        Self::TrimmedSortedSet,
        Self::TrimmedList,
        Self::TrimmedStream,
    ];

    /// Returns the command that adds element number `n`.
    fn add(self, n: u64, padding: &str) -> String {
        match self {
            Self::Strings => format!("SET {n} x{padding}"),
            Self::DeletedSet => format!("SADD {self:?} {n}{padding}"),
            Self::ExpiredHash | Self::ShrunkHash => format!("HSET {self:?} {n} x{padding}"),
            Self::TrimmedSortedSet => format!("ZADD {self:?} {n} {n}{padding}"),
            Self::TrimmedList => format!("RPUSH {self:?} {n}{padding}"),
            Self::TrimmedStream => format!("XADD {self:?} * n {n}{padding}"),
        }
    }

    /// Returns the commands that remove nearly all of `count` elements.
    fn removals(self, count: u64) -> Vec<String> {
        let numbers = Vec::from_iter((1..count).map(|n| n.to_string()));
        let slices = numbers.chunks(100);

        match self {
            Self::Strings => slices.map(|n| format!("DEL {}", n.join(" "))).collect(),
            Self::DeletedSet => vec![format!("DEL {self:?}")],
            Self::ExpiredHash => vec![format!("PEXPIREAT {self:?} 1")],
            Self::ShrunkHash => slices
                .map(|n| format!("HDEL {self:?} {}", n.join(" ")))
                .collect(),
            Self::TrimmedSortedSet => slices
                .map(|_| format!("ZREMRANGEBYRANK {self:?} 1 100"))
                .collect(),
            Self::TrimmedList => vec![format!("LTRIM {self:?} 0 9")],
            Self::TrimmedStream => vec![format!("XTRIM {self:?} MAXLEN 10")],
        }
    }
}

/// Fills the disk with `loads` in turn. Returns the number of elements of each.
fn fill(server: &mut SmallServer, loads: &[Load], element_bytes: usize) -> u64 {
    let padding = "x".repeat(element_bytes);
    let step = (2000 / (element_bytes as u64 + 50)).max(1);

    let mut count = 0;
    loop {
        let add_all =
            |load: &Load| Vec::from_iter((count..count + step).map(|n| load.add(n, &padding)));
        if !server.accepts(&Vec::from_iter(loads.iter().flat_map(add_all))) {
            return count;
        }
        count += step;
    }
}

#[test]
#[ignore = "slow"]
fn any_full_disk_is_freed_by_deleting_and_trimming() {
    for (seed, first) in (0..).zip(Load::ALL) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut loads = Vec::from(Load::ALL);
        loads.retain(|load| *load != first);
        loads.shuffle(&mut rng);
        loads.truncate(rng.random_range(0..3));
        loads.push(first);
        let element_bytes = [0, 40, 700][rng.random_range(0..3)];
        let case = format!("{loads:?} with {element_bytes} bytes");

        let mut server = SmallServer::start_on(FaultFs::new());
        assert!(server.accepts(&["RPUSH jobs a b".into()]));
        let count = fill(&mut server, &loads, element_bytes);
        server.consume_greedily();
        if rng.random() {
            server = server.restart();
            server.consume_greedily();
        }

        for removal in loads.iter().flat_map(|load| load.removals(count)) {
            let shown = format!("{removal:.40}");
            assert!(server.accepts(&[removal]), "{case}: {shown}");
        }
        assert!(server.accepts(&["DEL results".into()]), "{case}");

        let room = server.room();
        assert!(room > DISK_BYTES * 2 / 3, "{case}: {room}");
    }
}
