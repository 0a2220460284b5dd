// The server of lab 2A. It passes each event and each message to its function.

package main

type Raft struct {
	Node
}

// Handle returns the answer to one event.
func (r *Raft) Handle(event Event) Answer {
	r.now = event.Now
	switch event.Event {
	case "start":
		r.start(event)
	case "wake":
		r.onWake()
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
		r.vote(from)
	case "RequestVoteReply":
		if r.countVote(from, message) {
			r.sendHeartbeats()
		}
	case "AppendEntries":
		r.follow()
		r.send(from, "AppendEntriesReply", Message{Success: true})
	}
}

func (r *Raft) onWake() {
	if r.role == leader {
		r.sendHeartbeats()
	} else {
		r.startElection(Message{})
	}
}

func (r *Raft) sendHeartbeats() {
	r.wake = r.now + heartbeatMs
	for _, peer := range r.peers {
		r.send(peer, "AppendEntries", Message{})
	}
}
