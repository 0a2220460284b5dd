//! The connections to the other nodes. No method waits for the network.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Instant;

use kvs::{Client, Job, Reply, ThreadPool};
use my_raft::protocol::{Message, Outgoing};
use serde::{Deserialize, Serialize};

use super::TIMEOUT;

/// The number of messages that can wait for one peer.
const QUEUE_LENGTH: usize = 32;
/// The number of requests that a follower forwards at the same time.
const FORWARDING_THREADS: usize = 16;

/// The argument of the request `RAFT`, as JSON.
#[derive(Serialize, Deserialize)]
pub struct Packet {
    pub from: u64,
    pub message: Message,
}

pub struct Peers {
    own_id: u64,
    peers: BTreeMap<u64, Peer>,
    pool: ThreadPool,
}

struct Peer {
    address: SocketAddr,
    queue: SyncSender<Packet>,
}

impl Peers {
    /// Starts one thread for each peer, so that a silent peer delays only its own messages.
    pub fn start(own_id: u64, nodes: &BTreeMap<u64, SocketAddr>) -> Self {
        let mut peers = BTreeMap::new();
        for (&id, &address) in nodes {
            if id != own_id {
                let (queue, packets) = mpsc::sync_channel(QUEUE_LENGTH);
                thread::spawn(move || deliver_all(address, packets));
                peers.insert(id, Peer { address, queue });
            }
        }

        let pool = ThreadPool::new(FORWARDING_THREADS);
        Self {
            own_id,
            peers,
            pool,
        }
    }

    pub fn send(&self, messages: Vec<Outgoing>) {
        let from = self.own_id;
        for Outgoing { to, message } in messages {
            // A full queue loses the message. Raft repeats what is still needed.
            let _ = self.peers[&to].queue.try_send(Packet { from, message });
        }
    }

    /// Returns the packet in a request `RAFT`, if it is valid.
    pub fn decode(&self, request: &[String]) -> Option<Packet> {
        let packet: Packet = serde_json::from_str(request.get(1)?).ok()?;
        self.peers.contains_key(&packet.from).then_some(packet)
    }

    /// Passes the request of a client to the leader, and the leader's reply to the client.
    pub fn forward(&self, leader: u64, job: Job) {
        let address = self.peers[&leader].address;
        let arrived = Instant::now();
        self.pool.spawn(move || {
            // A silent leader can occupy all threads. This request has not left the node yet.
            if arrived.elapsed() > TIMEOUT {
                return job.reply(Reply::Error("TRYAGAIN too many requests wait".into()));
            }

            let reply = ask_leader(address, &job.request);
            job.reply(reply);
        });
    }
}

/// Sends the request only once: if no reply arrives, the leader may still have executed it.
fn ask_leader(address: SocketAddr, request: &[String]) -> Reply {
    let Ok(mut client) = Client::connect(address, TIMEOUT) else {
        return Reply::Error("TRYAGAIN cannot connect to the leader".into());
    };

    let request: Vec<&str> = request.iter().map(String::as_str).collect();
    match client.call(&request) {
        Ok(reply) => reply,
        Err(_) => Reply::Error("UNKNOWN the leader has not replied".into()),
    }
}

/// Sends packets to one peer. An error loses one packet, and the next one gets a new connection.
fn deliver_all(address: SocketAddr, packets: Receiver<Packet>) {
    let mut connection = None;
    for packet in packets {
        connection = deliver(connection, address, &packet).ok();
    }
}

/// Sends one packet. Returns the connection for the next one.
fn deliver(connection: Option<Client>, address: SocketAddr, packet: &Packet) -> io::Result<Client> {
    let mut client = match connection {
        Some(client) => client,
        None => Client::connect(address, TIMEOUT)?,
    };
    client.call(&["RAFT", &serde_json::to_string(packet)?])?;
    Ok(client)
}
