// Lab 2D: snapshots replace the beginning of the log (Raft paper, section 7).

package main

// A Snapshot is the state of the state machine after the entry with this index and term.
type Snapshot struct {
	Index int
	Term  int
	State JSON
}

func (r *Raft) loadSnapshot(disk map[string]JSON) {
	if data, found := disk["snapshot"]; found {
		var snapshot Snapshot
		decode(data, &snapshot)
		r.compact(snapshot)
		r.install()
	}
}

func (r *Raft) onSnapshot(index int, state JSON) {
	if index > r.snapshot.Index {
		r.compact(Snapshot{index, r.log.term(index), state})
	}
}

// compact stores a snapshot, and removes the entries up to its index.
func (r *Raft) compact(snapshot Snapshot) {
	for index := range r.log.entries {
		if index <= snapshot.Index {
			r.log.remove(index)
		}
	}
	// The term of the last removed entry stays in the log, for prevLogTerm and lastLogTerm.
	r.log.entries[snapshot.Index] = Entry{Term: snapshot.Term}
	if r.log.last < snapshot.Index {
		r.log.last = snapshot.Index
	}
	r.snapshot = snapshot
	r.log.writes["snapshot"] = snapshot
}

// install replaces the state machine by the snapshot.
func (r *Raft) install() {
	r.commitIndex = r.snapshot.Index
	r.answer.Install = &Install{r.snapshot.Index, r.snapshot.State}
}

func (r *Raft) sendSnapshot(peer int) {
	r.send(peer, "InstallSnapshot", Message{
		LastIncludedIndex: r.snapshot.Index,
		LastIncludedTerm:  r.snapshot.Term,
		Data:              r.snapshot.State,
	})
}

func (r *Raft) onInstallSnapshot(from int, message Message) {
	r.follow()
	snapshot := Snapshot{message.LastIncludedIndex, message.LastIncludedTerm, message.Data}
	if snapshot.Index > r.commitIndex {
		if !r.log.has(snapshot.Index, snapshot.Term) {
			r.log.truncate(r.commitIndex)
		}
		r.compact(snapshot)
		r.install()
	}
	r.send(from, "AppendEntriesReply", Message{Success: true, MatchIndex: snapshot.Index})
}

// onCompactedEntries answers AppendEntries whose previous entry is no longer in the log.
func (r *Raft) onCompactedEntries(from int) {
	r.follow()
	// The entries in the snapshot are committed, so the leader has the same ones.
	r.send(from, "AppendEntriesReply", Message{Success: true, MatchIndex: r.snapshot.Index})
}
