// Lab 2B: log replication (Raft paper, sections 5.3 and 5.4).

package main

import "sort"

func (r *Raft) onWake() {
	if r.role == leader {
		r.sendHeartbeats()
	} else {
		r.startElection(Message{LastLogIndex: r.log.last, LastLogTerm: r.log.term(r.log.last)})
	}
}

// onRequestVote refuses a candidate whose log is less up-to-date than this log (section 5.4.1).
func (r *Raft) onRequestVote(from int, message Message) {
	lastTerm := r.log.term(r.log.last)
	if message.LastLogTerm > lastTerm || message.LastLogTerm == lastTerm && message.LastLogIndex >= r.log.last {
		r.vote(from)
	} else {
		r.refuse(from, message)
	}
}

func (r *Raft) onVoteReply(from int, message Message) {
	if !r.countVote(from, message) {
		return
	}
	r.nextIndex, r.matchIndex = map[int]int{}, map[int]int{}
	for _, peer := range r.peers {
		r.nextIndex[peer] = r.log.last + 1
	}
	// An entry of the new term lets the leader commit the entries of earlier terms.
	r.propose(JSON("null"))
}

func (r *Raft) propose(command JSON) {
	if r.role == leader {
		r.log.append(Entry{r.term, command})
		r.sendHeartbeats()
	}
}

func (r *Raft) sendHeartbeats() {
	r.wake = r.now + heartbeatMs
	for _, peer := range r.peers {
		r.replicate(peer)
	}
}

func (r *Raft) sendEntries(peer int) {
	previous := r.nextIndex[peer] - 1
	message := Message{PrevLogIndex: previous, PrevLogTerm: r.log.term(previous), LeaderCommit: r.commitIndex}
	for index := previous + 1; index <= r.log.last; index++ {
		message.Entries = append(message.Entries, r.log.entries[index])
	}
	r.send(peer, "AppendEntries", message)
}

func (r *Raft) onAppendEntries(from int, message Message) {
	r.follow()
	index := message.PrevLogIndex
	if !r.log.has(index, message.PrevLogTerm) {
		r.send(from, "AppendEntriesReply", Message{Success: false, MatchIndex: min(index-1, r.log.last)})
		return
	}
	for _, entry := range message.Entries {
		index++
		// Only a conflict removes entries, because the message may be an old one.
		if !r.log.has(index, entry.Term) {
			r.log.truncate(index - 1)
			r.log.append(entry)
		}
	}
	r.commit(min(message.LeaderCommit, index))
	r.send(from, "AppendEntriesReply", Message{Success: true, MatchIndex: index})
}

func (r *Raft) onAppendReply(peer int, message Message) {
	index := message.MatchIndex
	// A reply below matchIndex is late.
	if r.role != leader || index < r.matchIndex[peer] {
		return
	}
	if message.Success {
		r.matchIndex[peer], r.nextIndex[peer] = index, index+1
		r.countCopies()
	} else if index+1 < r.nextIndex[peer] {
		// A refusal that does not lower nextIndex is late or repeated.
		r.nextIndex[peer] = index + 1
		r.replicate(peer)
	}
}

// countCopies commits the last entry that a majority has, if it is of the current term (section 5.4.2).
func (r *Raft) countCopies() {
	indexes := []int{r.log.last}
	for _, peer := range r.peers {
		indexes = append(indexes, r.matchIndex[peer])
	}
	sort.Ints(indexes)
	if index := indexes[len(indexes)-r.majority]; r.log.has(index, r.term) {
		r.commit(index)
	}
}

func (r *Raft) commit(index int) {
	for r.commitIndex < index {
		r.commitIndex++
		r.answer.Apply = append(r.answer.Apply, Apply{r.commitIndex, r.log.entries[r.commitIndex].Command})
	}
}
