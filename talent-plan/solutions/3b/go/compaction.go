// Lab 3B: the store takes its own snapshots (Raft paper, sections 7 and 8).

package main

// State is the content of a snapshot. Without the sessions, a restored store would execute a repeated request again.
type State struct {
	Values   map[string]int
	Sessions map[int]Reply
}

type CompactingStore struct {
	Store
	appliedBytes int // of the entries that were applied after the latest snapshot
	limit        int
}

// Handle returns the answer to one event.
func (s *CompactingStore) Handle(event Event) Answer {
	if event.Event == "start" {
		s.limit = event.Limit
	}
	answer := s.Store.Handle(event)
	// Our Raft never installs a snapshot and applies entries in the same answer.
	// Without a limit, the snapshot is one of lab 2D, and does not contain a store.
	if s.limit > 0 && answer.Install != nil {
		var state State
		decode(answer.Install.State, &state)
		s.values, s.sessions, s.appliedBytes = state.Values, state.Sessions, 0
	}
	for _, entry := range answer.Apply {
		s.appliedBytes += len(encode(entry))
	}
	if s.limit > 0 && s.appliedBytes >= s.limit {
		// Raft gets the event "snapshot" of lab 2D. The resulting writes become a part of this answer.
		state := encode(State{s.values, s.sessions})
		compacted := s.raft.Handle(Event{Event: "snapshot", Now: event.Now, Index: s.raft.commitIndex, State: state})
		for key, value := range compacted.Write {
			answer.Write[key] = value
		}
		s.appliedBytes = 0
	}
	return answer
}
