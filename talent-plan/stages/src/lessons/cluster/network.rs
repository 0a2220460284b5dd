//! TCP proxies between the learner's processes. They know nothing about the bytes that they pass.
//!
//! A cut holds the bytes back and reports no error, as TCP does when a cable is pulled. They arrive
//! when the cut ends.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

/// The number of a node or a coordinator.
pub(super) type Id = u64;

/// A fault of the connections of one process.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cut {
    /// No byte reaches or leaves the process.
    Both(Id),
    /// The process can send, but receives only so many more pieces. A small reply is one piece.
    Incoming { id: Id, pieces: usize },
    /// The process can send, but a connection is closed when it has bytes for the process.
    Closing(Id),
}

#[derive(Default)]
pub(super) struct Network {
    shared: Arc<Shared>,
    /// The address of the proxy for each caller and target.
    proxies: HashMap<(Id, Id), SocketAddr>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The ports of the running processes.
    ports: HashMap<Id, u16>,
    cut: Option<Cut>,
    is_holding: bool,
    is_stopped: bool,
}

impl Network {
    /// Returns the address at which `from` reaches `to`. It stays the same after restarts.
    pub(super) fn address(&mut self, from: Id, to: Id) -> io::Result<SocketAddr> {
        if let Some(address) = self.proxies.get(&(from, to)) {
            return Ok(*address);
        }

        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        self.proxies.insert((from, to), address);

        let shared = Arc::clone(&self.shared);
        thread::spawn(move || {
            let callers = listener
                .incoming()
                .take_while(|_| !shared.state().is_stopped);
            for caller in callers.flatten() {
                // If the target is not running, the caller sees a closed connection.
                let _ = shared.connect(&caller, from, to);
            }
        });
        Ok(address)
    }

    pub(super) fn add(&self, id: Id, port: u16) {
        self.shared.state().ports.insert(id, port);
    }

    pub(super) fn remove(&self, id: Id) {
        self.shared.state().ports.remove(&id);
    }

    pub(super) fn set_cut(&self, cut: Option<Cut>) {
        let mut state = self.shared.state();
        state.cut = cut;
        state.is_holding = false;
        self.shared.changed.notify_all();
    }

    pub(super) fn is_cut_off(&self, id: Id) -> bool {
        self.shared.state().cut == Some(Cut::Both(id))
    }

    /// Returns whether the current cut has held back any bytes.
    pub(super) fn is_holding(&self) -> bool {
        self.shared.state().is_holding
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.shared.state().is_stopped = true;
        self.set_cut(None);
        for address in self.proxies.values() {
            // This wakes the thread that accepts.
            let _ = TcpStream::connect(address);
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no proxy panics")
    }

    /// Connects `caller` to the process `to`, with one thread for each direction.
    fn connect(self: &Arc<Self>, caller: &TcpStream, from: Id, to: Id) -> io::Result<()> {
        let port = self.state().ports.get(&to).copied();
        let port = port.ok_or(io::ErrorKind::NotConnected)?;
        let target = &TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;

        for (from, mut source, to, mut sink) in [
            (from, caller.try_clone()?, to, target.try_clone()?),
            (to, target.try_clone()?, from, caller.try_clone()?),
        ] {
            sink.set_nodelay(true)?;
            let shared = Arc::clone(self);
            thread::Builder::new().spawn(move || {
                let mut piece = vec![0; 1 << 16];
                while let Ok(length @ 1..) = source.read(&mut piece) {
                    if shared.state().cut == Some(Cut::Closing(to)) {
                        return sink.shutdown(Shutdown::Both);
                    }
                    shared.wait_for_passage(from, to);
                    sink.write_all(&piece[..length])?;
                }
                sink.shutdown(Shutdown::Write)
            })?;
        }
        Ok(())
    }

    /// Waits until one piece may pass in this direction.
    fn wait_for_passage(&self, from: Id, to: Id) {
        let mut state = self.state();
        loop {
            match &mut state.cut {
                Some(Cut::Both(id)) if [from, to].contains(id) => {}
                Some(Cut::Incoming { id, pieces: 0 }) if *id == to => {}
                Some(Cut::Incoming { id, pieces }) if *id == to => {
                    *pieces -= 1;
                    return;
                }
                _ => return,
            }

            state.is_holding = true;
            state = self.changed.wait(state).expect("no proxy panics");
        }
    }
}
