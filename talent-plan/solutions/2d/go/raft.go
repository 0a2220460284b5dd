// The server of lab 2D. It passes each event and each message to its function.

package main

type Raft struct {
	Node
	log         Log
	commitIndex int
	nextIndex   map[int]int
	matchIndex  map[int]int
	saved       TermAndVote // as of the latest write
	snapshot    Snapshot
}

// Handle returns the answer to one event.
func (r *Raft) Handle(event Event) Answer {
	r.now = event.Now
	switch event.Event {
	case "start":
		r.start(event)
		r.log = newLog()
		r.loadSnapshot(event.Disk)
		r.load(event.Disk)
	case "wake":
		r.onWake()
	case "propose":
		r.propose(event.Command)
	case "snapshot":
		r.onSnapshot(event.Index, event.State)
	case "message":
		r.onMessage(event.From, event.Message)
	}
	r.save()
	return r.takeAnswer()
}

func (r *Raft) onMessage(from int, message Message) {
	if !r.checkTerm(from, message) {
		return
	}
	switch message.Type {
	case "RequestVote":
		r.onRequestVote(from, message)
	case "RequestVoteReply":
		r.onVoteReply(from, message)
	case "AppendEntries":
		if message.PrevLogIndex < r.snapshot.Index {
			r.onCompactedEntries(from)
		} else {
			r.onAppendEntries(from, message)
		}
	case "AppendEntriesReply":
		r.onAppendReply(from, message)
	case "InstallSnapshot":
		r.onInstallSnapshot(from, message)
	}
}

// replicate sends a follower the data that it lacks.
func (r *Raft) replicate(peer int) {
	if r.nextIndex[peer] > r.snapshot.Index {
		r.sendEntries(peer)
	} else {
		r.sendSnapshot(peer)
	}
}
