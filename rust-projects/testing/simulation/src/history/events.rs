//! A list of the calls and answers of all operations that the search has not ordered yet, sorted by
//! time. This is Lowe's doubly linked list: an operation can be removed and put back in constant
//! time.

use crate::history::Call;

/// One end of an operation: its call or its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The call of the operation with this number.
    Called(usize),
    /// The answer to the operation with this number.
    Returned(usize),
}

/// A doubly linked list of events. Nodes are numbered from 1; 0 is both before the first node and
/// after the last one.
#[derive(Debug)]
pub(super) struct Events {
    events: Vec<Event>,
    next: Vec<usize>,
    previous: Vec<usize>,
    operations: Vec<OperationNodes>,
    /// Number of answers in the list.
    answers: usize,
}

/// The nodes of one operation in the list.
#[derive(Clone, Copy, Debug)]
struct OperationNodes {
    call: usize,
    answer: Option<usize>,
}

/// The position before the first node and after the last one.
pub(super) const END: usize = 0;

impl Events {
    /// Creates the list of all calls and answers. If their times are equal, calls come before
    /// answers, so that the operations count as concurrent.
    pub(super) fn new(calls: &[Call]) -> Self {
        let mut moments = Vec::with_capacity(calls.len() * 2);
        for (number, call) in calls.iter().enumerate() {
            moments.push((call.called, Event::Called(number)));
            if let Some((at, _)) = call.returned {
                // An answer before its call would be an error of the clock, not of the store.
                moments.push((at.max(call.called), Event::Returned(number)));
            }
        }
        moments.sort_by_key(|&(at, event)| (at, matches!(event, Event::Returned(_))));

        let unlinked = OperationNodes {
            call: END,
            answer: None,
        };
        let mut operations = vec![unlinked; calls.len()];
        let mut answers = 0;
        for (position, &(_, event)) in moments.iter().enumerate() {
            match event {
                Event::Called(number) => operations[number].call = position + 1,
                Event::Returned(number) => {
                    operations[number].answer = Some(position + 1);
                    answers += 1;
                }
            }
        }

        let nodes = moments.len() + 1;
        Self {
            events: moments.into_iter().map(|(_, event)| event).collect(),
            next: (0..nodes).map(|node| (node + 1) % nodes).collect(),
            previous: (0..nodes).map(|node| (node + nodes - 1) % nodes).collect(),
            operations,
            answers,
        }
    }

    /// Returns true if the list contains no answer any more: the search has ordered every answered
    /// operation.
    pub(super) fn all_answered_are_taken(&self) -> bool {
        self.answers == 0
    }

    /// Returns the next node, or [`END`] after the last one. The first node follows [`END`].
    pub(super) fn after(&self, node: usize) -> usize {
        self.next[node]
    }

    /// Returns the event at `node`, which must not be [`END`].
    pub(super) fn at(&self, node: usize) -> Event {
        self.events[node - 1]
    }

    /// Returns the node with the call of operation `number`.
    pub(super) fn call_of(&self, number: usize) -> usize {
        self.operations[number].call
    }

    /// Removes the call and the answer of operation `number` from the list.
    pub(super) fn take(&mut self, number: usize) {
        let OperationNodes { call, answer } = self.operations[number];
        self.unlink(call);
        if let Some(answer) = answer {
            self.unlink(answer);
            self.answers -= 1;
        }
    }

    /// Puts the call and the answer of operation `number` back into the list. This must be the
    /// operation that was removed last.
    pub(super) fn put_back(&mut self, number: usize) {
        let OperationNodes { call, answer } = self.operations[number];
        if let Some(answer) = answer {
            self.link(answer);
            self.answers += 1;
        }
        self.link(call);
    }

    /// Removes a node from the list. The node keeps its own links, so that `link` can put it back,
    /// if nodes are put back in the reverse order of their removal.
    fn unlink(&mut self, node: usize) {
        let previous = self.previous[node];
        let next = self.next[node];
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn link(&mut self, node: usize) {
        let previous = self.previous[node];
        let next = self.next[node];
        self.next[previous] = node;
        self.previous[next] = node;
    }
}
