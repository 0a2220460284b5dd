//! The requests of one iteration of the node's thread, which the replica gets in a few events.

use replica::{Changes, Client, Event, Request, Successor};

#[derive(Default)]
pub(super) struct Gathered {
    pub(super) reads: Vec<Client>,
    writes: Vec<(Client, Request)>,
    successors: Vec<Successor>,
    pub(super) changes: Vec<(Client, Changes)>,
}

impl Gathered {
    /// Adds a write, which must follow the request `after` if there is one.
    pub(super) fn add_write(&mut self, client: Client, request: Request, after: Option<Client>) {
        match after {
            None => self.writes.push((client, request)),
            Some(after) => self.successors.push(Successor {
                client,
                request,
                after,
            }),
        }
    }

    pub(super) fn into_events(self) -> impl Iterator<Item = Event> {
        let events = [
            (!self.reads.is_empty()).then_some(Event::Read(self.reads)),
            (!self.writes.is_empty()).then_some(Event::Write(self.writes)),
            (!self.successors.is_empty()).then_some(Event::WriteAfter(self.successors)),
            (!self.changes.is_empty()).then_some(Event::Changes(self.changes)),
        ];
        events.into_iter().flatten()
    }
}
