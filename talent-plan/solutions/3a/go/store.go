// Lab 3A: a key-value store that executes each request once (Raft paper, section 8).

package main

import "encoding/json"

// A Request is the command of a log entry.
type Request struct {
	Client  int
	Number  int
	Command JSON
}

type Store struct {
	raft     Raft
	values   map[string]int
	sessions map[int]Reply // the reply to each client's latest request
}

// Handle returns the answer to one event.
func (s *Store) Handle(event Event) Answer {
	switch event.Event {
	case "start":
		s.values, s.sessions = map[string]int{}, map[int]Reply{}
	case "request":
		// Reads go through the log too: a server cannot know by itself that it is still the leader.
		event.Event, event.Command = "propose", encode(Request{event.Client, event.Number, event.Command})
	}
	answer := s.raft.Handle(event)
	for _, entry := range answer.Apply {
		var request *Request
		if err := json.Unmarshal(entry.Command, &request); err != nil || request == nil {
			continue // The first entry of a leader and the commands of the earlier labs are not requests.
		}
		if request.Number > s.sessions[request.Client].Number {
			s.sessions[request.Client] = Reply{request.Client, request.Number, s.execute(request.Command)}
		}
		if reply := s.sessions[request.Client]; reply.Number == request.Number && answer.Role == leader {
			answer.Reply = append(answer.Reply, reply)
		}
	}
	return answer
}

func (s *Store) execute(command JSON) any {
	var operation, key string
	var value int
	decode(command, &[]any{&operation, &key, &value})
	switch operation {
	case "put":
		s.values[key] = value
		return "OK"
	case "increment":
		s.values[key]++
	}
	if value, found := s.values[key]; found {
		return value
	}
	return nil
}
