// Lab 2A: leader election (Raft paper, section 5.2).

package main

import "math/rand"

const (
	heartbeatMs       = 100
	electionTimeoutMs = 300 // The timeout is random, from this time to twice this time.

	follower  = "follower"
	candidate = "candidate"
	leader    = "leader"

	noVote = -1
)

// A Node holds the role, the term, the vote and the timer of one server.
type Node struct {
	id       int
	peers    []int
	majority int
	random   *rand.Rand
	role     string
	term     int
	votedFor int
	votes    map[int]bool
	now      int
	wake     int
	answer   Answer // the answer to the current event
}

func (n *Node) start(event Event) {
	n.id = event.ID
	for _, server := range event.Servers {
		if server != n.id {
			n.peers = append(n.peers, server)
		}
	}
	n.majority = len(event.Servers)/2 + 1
	n.random = rand.New(rand.NewSource(event.Seed))
	n.role, n.votedFor = follower, noVote
	n.resetElectionTimer()
}

func (n *Node) resetElectionTimer() {
	n.wake = n.now + electionTimeoutMs + n.random.Intn(electionTimeoutMs)
}

// startElection makes the server a candidate in the next term, and sends the request to all peers.
func (n *Node) startElection(request Message) {
	n.role, n.term, n.votedFor = candidate, n.term+1, n.id
	n.votes = map[int]bool{n.id: true}
	n.resetElectionTimer()
	for _, peer := range n.peers {
		n.send(peer, "RequestVote", request)
	}
}

// checkTerm adopts a higher term, and refuses a lower one (section 5.1). It reports whether to handle the message.
func (n *Node) checkTerm(from int, message Message) bool {
	if message.Term > n.term {
		if n.role == leader {
			n.resetElectionTimer()
		}
		n.role, n.term, n.votedFor = follower, message.Term, noVote
	} else if message.Term < n.term {
		n.refuse(from, message)
	}
	return message.Term == n.term
}

// refuse refuses a request, which tells the sender the current term. It ignores a reply.
func (n *Node) refuse(from int, message Message) {
	switch message.Type {
	case "RequestVoteReply", "AppendEntriesReply":
	case "RequestVote":
		n.send(from, "RequestVoteReply", Message{VoteGranted: false})
	default:
		n.send(from, "AppendEntriesReply", Message{Success: false})
	}
}

// vote answers RequestVote. The first candidate of a term gets the vote.
func (n *Node) vote(from int) {
	granted := n.votedFor == noVote || n.votedFor == from
	if granted {
		n.votedFor = from
		n.resetElectionTimer()
	}
	n.send(from, "RequestVoteReply", Message{VoteGranted: granted})
}

// countVote counts a vote, and reports whether this vote has made the server the leader.
func (n *Node) countVote(from int, reply Message) bool {
	if n.role != candidate || !reply.VoteGranted {
		return false
	}
	n.votes[from] = true
	if len(n.votes) >= n.majority {
		n.role = leader
	}
	return n.role == leader
}

// follow accepts the leader of the current term.
func (n *Node) follow() {
	n.role = follower
	n.resetElectionTimer()
}

func (n *Node) send(to int, kind string, message Message) {
	message.Type, message.Term = kind, n.term
	n.answer.Send = append(n.answer.Send, Send{to, message})
}

// takeAnswer returns the answer to the current event, and begins an empty one.
func (n *Node) takeAnswer() Answer {
	answer := n.answer
	answer.Role, answer.Term, answer.Wake = n.role, n.term, n.wake
	n.answer = Answer{}
	return answer
}
