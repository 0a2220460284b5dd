//! Checks of blocking commands, and of publish and subscribe, which all servers must pass. Each
//! check takes the ports of two servers with the same data, or the same port twice.

use std::collections::HashMap;
use std::net::TcpStream;

use resp::{Client, ClientError, Protocol, Reply};

use crate::{ask, call, connect, show_reply, until};

/// Clients that play scripts. Their connections stay open from one script to the next.
pub struct Players {
    ports: [u16; 2],
    /// Each connection with its id, by name.
    clients: HashMap<String, (Client<TcpStream>, String)>,
}

impl Players {
    /// Connections whose name begins with `a` go to the first port, all others to the second one.
    pub fn new(ports: [u16; 2]) -> Self {
        Self {
            ports,
            clients: HashMap::new(),
        }
    }

    /// Runs lines such as these, and panics if one of them fails. An expected error is a prefix,
    /// and so is a reply that ends with `...`.
    ///
    /// ```text
    /// a1 BLPOP q 0 => waits      sends a request, and waits until the client is blocked
    /// b1 RPUSH q x => :1         sends a request, and compares the reply
    /// a1 => *2 q x               compares the next reply or message
    /// a1 PING; PING => +PONG     sends two requests, and compares the first reply
    /// a1 => leaves               closes the connection, and waits until the server has noticed it
    /// a1 => is closed            checks that the server closes the connection
    /// a1 => was closed           checks that it has already done so, and has sent nothing more
    /// ```
    ///
    /// In a request, `#a1` stands for the id of that connection.
    pub fn play(&mut self, script: &str) {
        for line in script.lines().map(str::trim).filter(|it| !it.is_empty()) {
            let (action, expected) = line.split_once(" => ").unwrap_or((line, "+OK"));
            let (name, requests) = action.split_once(' ').unwrap_or((action, ""));
            let requests = match requests.split_once('#') {
                Some((before, rest)) => [before, &self.clients[&rest[..2]].1, &rest[2..]].concat(),
                None => requests.to_owned(),
            };

            let port = self.ports[usize::from(!name.starts_with('a'))];
            let entry = self.clients.entry(name.to_owned());
            let (client, id) = entry.or_insert_with(|| connect_with_id(port));
            for request in requests.split_terminator("; ") {
                let args = Vec::from_iter(request.split(' ').map(str::as_bytes));
                client.send(&args).expect(line);
            }
            client.flush().expect(line);

            let id = id.clone();
            let listed = || text(&ask(port, &["CLIENT", "LIST", "ID", &id]));
            match expected {
                "waits" => until(line, || listed().contains("flags=b").then_some(())),
                "was closed" => {
                    assert_eq!(listed(), "", "{line}");
                    let next = client.receive();
                    assert!(matches!(next, Err(ClientError::Closed)), "{line}: {next:?}");
                    self.clients.remove(name);
                }
                "leaves" | "is closed" => {
                    // For "is closed", keep this end open, so that only the server can close it.
                    let _open = self.clients.remove(name).filter(|_| expected != "leaves");
                    until(line, || listed().is_empty().then_some(()));
                }
                _ => {
                    let reply = text(&client.receive().expect(line));
                    let error = Some(expected).filter(|it| it.starts_with('-'));
                    let prefix = expected.strip_suffix("...").or(error);
                    let matches = prefix.map_or(reply == expected, |it| reply.starts_with(it));
                    assert!(matches, "{line}: got {reply}");
                }
            }
        }
    }
}

fn connect_with_id(port: u16) -> (Client<TcpStream>, String) {
    let mut client = connect(port);
    let id = text(&call(&mut client, &["CLIENT", "ID"])).replace(':', "");
    (client, id)
}

/// Returns a reply in one line, without quotes.
fn text(reply: &Reply) -> String {
    let shown = show_reply(reply, Protocol::Resp2).replace('"', "");
    Vec::from_iter(shown.split_whitespace()).join(" ")
}

/// Checks the blocking commands of lists and sorted sets.
fn check_blocking_pops(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        a1 BLPOP q 0.01 => *-1
        a1 BLMOVE q done LEFT LEFT 0.01 => *-1

        a1 ECHO before; BLPOP other q 0; ECHO after => before
        a1 => waits
        a2 BRPOP q 0 => waits
        a3 BLMPOP 0 1 q LEFT => waits
        a4 BRPOPLPUSH q done 0 => waits
        a2 => leaves
        b1 RPUSH q x y z => :3
        a1 => *2 q x
        a1 => after
        a3 => *2 q *1 y
        a4 => z

        a1 BLPOP q other 0 => waits
        a3 BZPOPMIN q 0 => waits
        b1 ZADD q 1 m 2 n => :2
        a3 => *3 q m 1
        b1 EVAL return(redis.call('rpush','other','x')) 0 => :1
        a1 => *2 other x
        a1 BLPOP q 0 => -WRONGTYPE

        a1 BLMOVE source q LEFT LEFT 0 => waits
        a3 BLPOP source 0 => waits
        b1 RENAME done source
        a1 => -WRONGTYPE
        a3 => *2 source z

        a1 BLPOP source 0 => waits
        a3 CLIENT UNBLOCK #a1 => :1
        a1 => *-1
        a1 BLPOP source 0 => waits
        a3 CLIENT UNBLOCK #a1 ERROR => :1
        a1 => -UNBLOCKED
        a3 CLIENT UNBLOCK #a1 => :0
        a1 DEL q => :1
        ",
    );
}

/// Checks XREAD and XREADGROUP with the option BLOCK.
fn check_blocking_reads(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        b1 XADD s 1-1 f old => 1-1
        b1 XGROUP CREATE s g $
        a1 XREAD BLOCK 10 STREAMS s $ => *-1
        a1 XREAD BLOCK 0 STREAMS missing s $ $ => waits
        a2 XREAD BLOCK 0 STREAMS s 1-1 => waits
        a3 XREADGROUP GROUP g first BLOCK 0 STREAMS s > => waits
        a4 XREADGROUP GROUP g second BLOCK 0 STREAMS s > => waits
        b1 XADD s 2-1 f new => 2-1
        a1 => *1 *2 s *1 *2 2-1 *2 f new
        a2 => *1 *2 s *1 *2 2-1 *2 f new
        a3 => *1 *2 s *1 *2 2-1 *2 f new
        b1 DEL s => :1
        a4 => -NOGROUP
        ",
    );
    // The last option GROUP counts, so the first client does not stand in the way of the second.
    Players::new(ports).play(
        "
        b1 XGROUP CREATE s g $ MKSTREAM
        b1 XGROUP CREATE s ahead 9-9
        a1 XREADGROUP GROUP g c GROUP ahead c BLOCK 0 STREAMS s > => waits
        a2 XREADGROUP GROUP g c BLOCK 0 STREAMS s > => waits
        b1 XADD s 1-1 f v => 1-1
        a2 => *1 *2 s *1 *2 1-1 *2 f v
        b1 DEL s => :1
        a1 => -NOGROUP
        ",
    );
}

/// Checks the delivery of messages, and PUBSUB.
fn check_messages(ports: [u16; 2], counts: PublishCounts) {
    let receivers = match counts {
        PublishCounts::AllServers => 2,
        PublishCounts::OwnServer => 1,
    };
    Players::new(ports).play(&format!(
        "
        b1 PUBLISH news early => :0
        a1 SUBSCRIBE news => *3 subscribe news :1
        a2 SSUBSCRIBE news => *3 ssubscribe news :1
        b2 PSUBSCRIBE n* => *3 psubscribe n* :1
        b1 PUBSUB NUMSUB news none => *4 news :1 none :0
        b1 PUBSUB CHANNELS n* => *1 news
        b1 PUBSUB SHARDNUMSUB news => *2 news :1
        a3 PUBSUB NUMPAT => :1

        b1 PUBLISH news 1 => :{receivers}
        a3 SPUBLISH news 2 => :1
        b1 MULTI; PUBLISH news discarded; DISCARD
        b1 => +QUEUED
        b1 => +OK
        b1 MULTI; PUBLISH news 3; EXEC
        b1 => +QUEUED
        b1 => *1 :{receivers}
        a3 EVAL redis.call('publish','news','4') 0 => $-1
        a1 => *3 message news 1
        a2 => *3 smessage news 2
        b2 => *4 pmessage n* news 1
        a1 => *3 message news 3
        a1 => *3 message news 4

        a1 RESET => +RESET
        a2 => leaves
        b2 => leaves
        b1 PUBSUB SHARDCHANNELS => *0
        a3 PUBLISH news 5 => :0
        a1 PING => +PONG
        ",
    ));
}

/// Checks that a right has ended on both servers when its revocation gets the reply.
fn check_revocations(ports: [u16; 2]) {
    let mut players = Players::new(ports);
    let create = "a1 ACL SETUSER guest reset on >old &news ~* +@all";

    for revocation in [
        "SETUSER guest resetchannels",
        "SETUSER guest -subscribe",
        "SETUSER guest off",
        "DELUSER guest",
    ] {
        players.play(&format!(
            "
            {create}
            a2 AUTH guest old
            b2 AUTH guest old
            a2 SUBSCRIBE news => *3 subscribe news :1
            b2 SUBSCRIBE news => *3 subscribe news :1
            a1 ACL {revocation}; PUBLISH news secret => ...
            a1 => :0
            a2 => was closed
            b2 => was closed
            "
        ));
    }

    players.play(&format!(
        "
        {create}
        b2 AUTH guest old
        b2 PUBLISH secret 1 => -NOPERM
        b2 EVAL return(redis.pcall('publish','secret','1')) 0 => -NOPERM
        b2 PSUBSCRIBE n* => -NOPERM
        b2 SUBSCRIBE news => *3 subscribe news :1
        b3 AUTH guest old
        b3 BLPOP guarded 0 => waits
        a2 AUTH guest old
        a2 MONITOR

        a1 MULTI; ACL SETUSER guest <old >new resetkeys -monitor; EXEC
        a1 => +QUEUED
        a1 => *1 +OK
        a2 => is closed
        a1 RPUSH guarded x => :1
        b3 => -NOPERM
        a1 PUBLISH news allowed => ...
        b2 => *3 message news allowed

        a3 AUTH guest new
        a3 ACL DELUSER guest => :1
        a3 => is closed
        b3 => was closed
        "
    ));
}

/// Checks keyspace notifications.
fn check_notifications(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        a1 PSUBSCRIBE __key* => *3 psubscribe __key* :1
        b1 SET silent 1
        a2 CONFIG SET notify-keyspace-events Exh
        b1 CONFIG GET notify-keyspace-events => *2 notify-keyspace-events hxE
        b1 SET k 1 PX 1
        a1 => *4 pmessage __key* __keyevent@0__:expired k

        b1 CONFIG SET notify-keyspace-events KA
        b1 SELECT 1
        b1 INCR k => :1
        b1 EXPIRE k 1000 => :1
        b1 RENAME k l
        b1 DEL l missing => :1
        b1 RPUSH l x => :1
        b1 LPOP l => x
        a1 => *4 pmessage __key* __keyspace@1__:k incrby
        a1 => *4 pmessage __key* __keyspace@1__:k expire
        a1 => *4 pmessage __key* __keyspace@1__:k rename_from
        a1 => *4 pmessage __key* __keyspace@1__:l rename_to
        a1 => *4 pmessage __key* __keyspace@1__:l del
        a1 => *4 pmessage __key* __keyspace@1__:l rpush
        a1 => *4 pmessage __key* __keyspace@1__:l lpop
        a1 => *4 pmessage __key* __keyspace@1__:l del
        ",
    );
}

/// Checks that many workers on both servers get each job once, although no worker has a timeout.
fn check_workers(ports: [u16; 2]) {
    const WORKERS: usize = 8;
    const JOBS_EACH: usize = 4;

    let mut jobs = std::thread::scope(|scope| {
        let work = |number: usize| {
            let mut client = connect(ports[number % 2]);
            let take = |_| text(&call(&mut client, &["BRPOPLPUSH", "jobs", "active", "0"]));
            Vec::from_iter((0..JOBS_EACH).map(take))
        };
        let workers = Vec::from_iter((0..WORKERS).map(|it| scope.spawn(move || work(it))));

        let mut producers = ports.map(connect);
        for job in 0..WORKERS * JOBS_EACH {
            call(
                &mut producers[job % 2],
                &["LPUSH", "jobs", &job.to_string()],
            );
        }
        Vec::from_iter(
            workers
                .into_iter()
                .flat_map(|it| it.join().expect("a worker")),
        )
    });

    jobs.sort();
    jobs.dedup();
    assert_eq!(jobs.len(), WORKERS * JOBS_EACH);
}

/// The subscribers that the reply to PUBLISH counts.
#[derive(Debug, Clone, Copy)]
pub enum PublishCounts {
    /// Those of both servers.
    AllServers,
    /// Those of the publisher's server.
    OwnServer,
}

/// Runs all checks of this module.
pub fn check_waiting_clients(ports: [u16; 2], counts: PublishCounts) {
    check_blocking_pops(ports);
    check_blocking_reads(ports);
    check_workers(ports);
    check_messages(ports, counts);
    check_revocations(ports);
    check_notifications(ports);
}
