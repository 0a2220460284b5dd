// This program reads one event in each line, and prints one answer for each.
package main

import (
	"encoding/json"
	"io"
	"log"
	"os"
)

// Event has the fields of lab 2A. raft-protocol.md of the course lists those of the later labs.
type Event struct {
	Event   string  `json:"event"`
	Now     int     `json:"now"`
	ID      int     `json:"id"`
	Servers []int   `json:"servers"`
	Seed    int64   `json:"seed"` // for rand.New(rand.NewSource(seed))
	From    int     `json:"from"`
	Message Message `json:"message"`
}

// Message has the fields of all types of messages between servers.
type Message struct {
	Type        string `json:"type"`
	Term        int    `json:"term"`
	VoteGranted bool   `json:"voteGranted"`
	Success     bool   `json:"success"`
}

// Send is a message with its receiver.
type Send struct {
	To      int     `json:"to"`
	Message Message `json:"message"`
}

// Answer is the answer to one event.
type Answer struct {
	Role string `json:"role"`
	Term int    `json:"term"`
	Wake int    `json:"wake"`
	Send []Send `json:"send"`
}

// Server is the state of one Raft server.
type Server struct{}

// Handle returns the answer to one event.
func (server *Server) Handle(event Event) Answer {
	return Answer{Role: "follower"}
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var server Server
	for {
		var event Event
		if err := input.Decode(&event); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := output.Encode(server.Handle(event)); err != nil {
			log.Fatal(err)
		}
	}
}
