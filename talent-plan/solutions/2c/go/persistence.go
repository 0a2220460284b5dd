// Lab 2C: term, vote and log survive a crash (Raft paper, figure 2, "persistent state").

package main

type TermAndVote struct {
	Term     int
	VotedFor int
}

func (r *Raft) load(disk map[string]JSON) {
	if data, found := disk["term and vote"]; found {
		decode(data, &r.saved)
		r.term, r.votedFor = r.saved.Term, r.saved.VotedFor
	}
	for disk[entryKey(r.log.last+1)] != nil {
		var entry Entry
		decode(disk[entryKey(r.log.last+1)], &entry)
		r.log.append(entry)
	}
	// The disk already has all that was loaded.
	r.log.writes = map[string]any{}
}

// save puts all changes of the current event into its answer.
func (r *Raft) save() {
	r.answer.Write, r.log.writes = r.log.writes, map[string]any{}
	if current := (TermAndVote{r.term, r.votedFor}); current != r.saved {
		r.saved = current
		r.answer.Write["term and vote"] = current
	}
}
