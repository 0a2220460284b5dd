//! ROLE, SENTINEL and CLUSTER: the commands with which a client library finds another server after
//! a failure.
//!
//! For a client of Redis Sentinel, every node is a sentinel. With `--emulate-cluster`, the servers
//! are also a Redis Cluster of one shard with all slots. For both, the leader is the master. No
//! server redirects a request, because every server accepts every command.

use std::iter;
use std::net::SocketAddr;

use bytes::Bytes;
use commands::Command;
use commands::arguments::capitals;
use resp::Reply;

/// Number of hash slots in Redis Cluster.
const SLOTS: i64 = 16384;

/// A server as clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The number of the node.
    pub id: u64,
    /// Host name or IP address, without brackets.
    pub host: String,
    /// Port for Redis clients.
    pub port: u16,
    /// True if clients should avoid this server.
    pub is_down: bool,
}

/// The servers that store the same data, as one of them sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    /// The name under which clients of Sentinel ask for the master.
    pub name: String,
    /// The number of the node that replies.
    pub own_id: u64,
    /// A number that grows with each change of the master: the Raft term.
    pub epoch: u64,
    /// Index of the last log entry that the replying node has applied.
    pub offset: u64,
    /// The leader.
    pub master: Endpoint,
    /// All other servers.
    pub replicas: Vec<Endpoint>,
}

impl Topology {
    /// Returns the topology of a server without replicas.
    pub fn single(addr: SocketAddr) -> Self {
        Self {
            name: String::new(),
            own_id: 1,
            epoch: 0,
            offset: 0,
            master: Endpoint {
                id: 1,
                host: addr.ip().to_canonical().to_string(),
                port: addr.port(),
                is_down: false,
            },
            replicas: Vec::new(),
        }
    }

    /// Executes ROLE, SENTINEL or CLUSTER.
    pub(super) fn execute(&self, command: &Command<'_>) -> Reply {
        let subcommand = command.args().get(1).map(|name| capitals(name));
        match (command.name(), subcommand.as_deref()) {
            ("SENTINEL", Some(subcommand)) => self.sentinel(subcommand, command.args().get(2)),
            (_, Some("INFO")) => Reply::text(self.cluster_info()),
            (_, Some("MYID")) => Reply::bulk(redis_id(self.own_id)),
            (_, Some("MYSHARDID")) => Reply::bulk(redis_id(0)),
            (_, Some("NODES")) => {
                Reply::text(self.all().map(|node| self.node_line(node)).collect())
            }
            (_, Some("SHARDS")) => Reply::Array(vec![self.shard()]),
            (_, Some("SLOTS")) => Reply::Array(vec![self.slot_range()]),
            _ => self.role(),
        }
    }

    /// Returns all servers, beginning with the master.
    fn all(&self) -> impl Iterator<Item = &Endpoint> {
        iter::once(&self.master).chain(&self.replicas)
    }

    fn role(&self) -> Reply {
        let offset = Reply::Integer(self.offset.try_into().unwrap_or(i64::MAX));
        if self.own_id == self.master.id {
            // Redis lists each replica with its offset here. These offsets are unknown, so the list
            // is empty.
            return Reply::Array(vec![
                Reply::bulk("master"),
                offset,
                Reply::Array(Vec::new()),
            ]);
        }
        Reply::Array(vec![
            Reply::bulk("slave"),
            bulk(&self.master.host),
            Reply::Integer(self.master.port.into()),
            Reply::bulk("connected"),
            offset,
        ])
    }

    fn sentinel(&self, subcommand: &str, name: Option<&Bytes>) -> Reply {
        if name.is_some_and(|name| *name != self.name) {
            let name = &self.name;
            return Reply::error(format!(
                "ERR No such master with that name: use the name '{name}'"
            ));
        }

        Reply::Array(match subcommand {
            "GET-MASTER-ADDR-BY-NAME" => vec![bulk(&self.master.host), bulk(&self.master.port)],
            "MASTER" => return self.master_state(),
            "MASTERS" => vec![self.master_state()],
            "SENTINELS" => {
                let others = self.all().filter(|node| node.id != self.own_id);
                others
                    .map(|node| Reply::map(state(node, &redis_id(node.id), "sentinel")))
                    .collect()
            }
            // REPLICAS and SLAVES
            _ => self
                .replicas
                .iter()
                .map(|node| self.replica_state(node))
                .collect(),
        })
    }

    fn master_state(&self) -> Reply {
        Reply::map(state(&self.master, &self.name, "master").chain([
            ("role-reported", Reply::bulk("master")),
            ("config-epoch", bulk(&self.epoch)),
            ("num-slaves", bulk(&self.replicas.len())),
            ("num-other-sentinels", bulk(&self.replicas.len())),
        ]))
    }

    fn replica_state(&self, node: &Endpoint) -> Reply {
        let name = format!("{}:{}", node.host, node.port);
        Reply::map(state(node, &name, "slave").chain([
            ("role-reported", Reply::bulk("slave")),
            ("master-host", bulk(&self.master.host)),
            ("master-port", bulk(&self.master.port)),
        ]))
    }

    /// Returns the text of CLUSTER INFO. The state is always `ok`, because a node without a leader
    /// replies with an error.
    fn cluster_info(&self) -> String {
        let nodes = self.all().count();
        let epoch = self.epoch;
        format!(
            "cluster_state:ok\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{SLOTS}\r\n\
             cluster_known_nodes:{nodes}\r\ncluster_size:1\r\ncluster_current_epoch:{epoch}\r\n"
        )
    }

    /// Returns a line of CLUSTER NODES. There is no cluster bus, so its port and the times of its
    /// pings are 0.
    fn node_line(&self, node: &Endpoint) -> String {
        let id = redis_id(node.id);
        let Endpoint { host, port, .. } = node;
        let epoch = self.epoch;
        let myself = if node.id == self.own_id {
            "myself,"
        } else {
            ""
        };

        let master = redis_id(self.master.id);
        let state = if node.id == self.master.id {
            format!("master - 0 0 {epoch} connected 0-{}", SLOTS - 1)
        } else if node.is_down {
            format!("slave,fail {master} 0 0 {epoch} disconnected")
        } else {
            format!("slave {master} 0 0 {epoch} connected")
        };
        format!("{id} {host}:{port}@0 {myself}{state}\n")
    }

    fn shard(&self) -> Reply {
        let nodes = self.all().map(|node| {
            let role = if node.id == self.master.id {
                "master"
            } else {
                "replica"
            };
            let health = if node.is_down { "fail" } else { "online" };
            Reply::map([
                ("id", Reply::bulk(redis_id(node.id))),
                ("port", Reply::Integer(node.port.into())),
                ("ip", bulk(&node.host)),
                ("endpoint", bulk(&node.host)),
                ("role", Reply::bulk(role)),
                ("health", Reply::bulk(health)),
            ])
        });
        Reply::map([
            ("slots", Reply::Array(first_and_last_slot())),
            ("nodes", Reply::Array(nodes.collect())),
        ])
    }

    fn slot_range(&self) -> Reply {
        let mut range = first_and_last_slot();
        range.extend(self.all().filter(|node| !node.is_down).map(|node| {
            let port = Reply::Integer(node.port.into());
            Reply::Array(vec![
                bulk(&node.host),
                port,
                Reply::bulk(redis_id(node.id)),
                Reply::map([]),
            ])
        }));
        Reply::Array(range)
    }
}

fn first_and_last_slot() -> Vec<Reply> {
    vec![Reply::Integer(0), Reply::Integer(SLOTS - 1)]
}

/// Returns the fields that Sentinel reports for every server. Some clients read them by position,
/// so the order matters.
fn state(node: &Endpoint, name: &str, role: &str) -> impl Iterator<Item = (&'static str, Reply)> {
    let down = if node.is_down { "s_down," } else { "" };
    [
        ("name", bulk(&name)),
        ("ip", bulk(&node.host)),
        ("port", bulk(&node.port)),
        ("runid", Reply::bulk(redis_id(node.id))),
        ("flags", Reply::bulk(format!("{down}{role}"))),
    ]
    .into_iter()
}

/// Formats a node's number with 40 digits, which is the length of an id in Redis.
fn redis_id(node: u64) -> String {
    format!("{node:040}")
}

fn bulk(value: &impl ToString) -> Reply {
    Reply::bulk(value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(request: &str) -> Reply {
        let topology = Topology {
            name: "shop".to_owned(),
            ..Topology::single(([10, 0, 0, 1], 4000).into())
        };
        let args = Vec::from_iter(request.split(' ').map(|word| Bytes::from(word.to_owned())));
        topology.execute(&Command::parse(&args).unwrap())
    }

    #[test]
    fn sentinel_names_the_master_only_for_the_right_name() {
        let address = ["10.0.0.1", "4000"].map(Reply::bulk);
        assert_eq!(
            ask("SENTINEL get-master-addr-by-name shop"),
            Reply::Array(address.into())
        );
        assert_eq!(
            ask("SENTINEL MASTER mymaster"),
            Reply::error("ERR No such master with that name: use the name 'shop'")
        );
    }

    #[test]
    fn single_server_owns_all_slots() {
        let line = "10.0.0.1:4000@0 myself,master - 0 0 0 connected 0-16383";
        assert_eq!(
            ask("CLUSTER NODES"),
            Reply::text(format!("{:040} {line}\n", 1))
        );
    }
}
