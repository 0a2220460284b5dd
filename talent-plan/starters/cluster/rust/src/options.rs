//! The command line.

use std::collections::BTreeMap;
use std::net::SocketAddr;

pub struct Options {
    /// The id of this process, if it is one of `nodes`.
    pub id: Option<u64>,
    /// The address on which this process listens.
    pub address: SocketAddr,
    /// The address at which this process reaches each node. The ids are 1, 2, 3 and so on.
    pub nodes: BTreeMap<u64, SocketAddr>,
}

impl Options {
    /// Reads the arguments of the process. Ends the process if they are wrong.
    pub fn from_command_line() -> Self {
        Self::parse(std::env::args().skip(1)).unwrap_or_else(|| Self::exit_with_usage())
    }

    pub fn exit_with_usage() -> ! {
        eprintln!("options: --addr IP:PORT --nodes IP:PORT,IP:PORT,IP:PORT");
        eprintln!("A node also needs --id with its position in the list, counted from 1.");
        std::process::exit(2)
    }

    fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Self> {
        let mut id = None;
        let mut address = None;
        let mut nodes = BTreeMap::new();

        while let Some(name) = arguments.next() {
            let value = arguments.next()?;
            match name.as_str() {
                "--id" => id = Some(value.parse().ok()?),
                "--addr" => address = Some(value.parse().ok()?),
                "--nodes" => {
                    for (id, node) in (1..).zip(value.split(',')) {
                        nodes.insert(id, node.parse().ok()?);
                    }
                }
                _ => return None,
            }
        }

        if nodes.is_empty() || id.is_some_and(|id| !nodes.contains_key(&id)) {
            return None;
        }
        let address = address?;
        Some(Self { id, address, nodes })
    }
}
