// The server of lab 2B. It passes each event and each message to its function.

package main

type Raft struct {
	Node
	log         Log
	commitIndex int
	nextIndex   map[int]int
	matchIndex  map[int]int
}

// Handle returns the answer to one event.
func (r *Raft) Handle(event Event) Answer {
	r.now = event.Now
	switch event.Event {
	case "start":
		r.start(event)
		r.log = newLog()
	case "wake":
		r.onWake()
	case "propose":
		r.propose(event.Command)
	case "message":
		r.onMessage(event.From, event.Message)
	}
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
		r.onAppendEntries(from, message)
	case "AppendEntriesReply":
		r.onAppendReply(from, message)
	}
}

// replicate sends a follower the data that it lacks.
func (r *Raft) replicate(peer int) {
	r.sendEntries(peer)
}
