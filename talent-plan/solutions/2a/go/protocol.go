// The events, answers and messages of all labs. raft-protocol.md of the course explains their fields.

package main

import (
	"encoding/json"
	"log"
)

// JSON is an encoded value of any type.
type JSON = json.RawMessage

type Event struct {
	Event   string          `json:"event"`
	Now     int             `json:"now"`
	ID      int             `json:"id"`
	Servers []int           `json:"servers"`
	Seed    int64           `json:"seed"`
	From    int             `json:"from"`
	Message Message         `json:"message"`
	Command JSON            `json:"command"` // lab 2B
	Disk    map[string]JSON `json:"disk"`    // lab 2C
	Index   int             `json:"index"`   // lab 2D
	State   JSON            `json:"state"`   // lab 2D
	Client  int             `json:"client"`  // lab 3A
	Number  int             `json:"number"`  // lab 3A
	Limit   int             `json:"limit"`   // lab 3B
}

type Answer struct {
	Role    string         `json:"role"`
	Term    int            `json:"term"`
	Wake    int            `json:"wake"`
	Send    []Send         `json:"send,omitempty"`
	Apply   []Apply        `json:"apply,omitempty"`   // lab 2B
	Write   map[string]any `json:"write,omitempty"`   // lab 2C
	Install *Install       `json:"install,omitempty"` // lab 2D
	Reply   []Reply        `json:"reply,omitempty"`   // lab 3A
}

// Message has the fields of all types of messages between servers.
type Message struct {
	Type        string `json:"type"`
	Term        int    `json:"term"`
	VoteGranted bool   `json:"voteGranted"`
	Success     bool   `json:"success"`

	// Lab 2B
	LastLogIndex int     `json:"lastLogIndex"`
	LastLogTerm  int     `json:"lastLogTerm"`
	PrevLogIndex int     `json:"prevLogIndex"`
	PrevLogTerm  int     `json:"prevLogTerm"`
	Entries      []Entry `json:"entries"`
	LeaderCommit int     `json:"leaderCommit"`
	MatchIndex   int     `json:"matchIndex"`

	// Lab 2D
	LastIncludedIndex int  `json:"lastIncludedIndex,omitempty"`
	LastIncludedTerm  int  `json:"lastIncludedTerm,omitempty"`
	Data              JSON `json:"data,omitempty"`
}

type Send struct {
	To      int     `json:"to"`
	Message Message `json:"message"`
}

type Entry struct {
	Term    int  `json:"term"`
	Command JSON `json:"command"`
}

type Apply struct {
	Index   int  `json:"index"`
	Command JSON `json:"command"`
}

type Install struct {
	Index int  `json:"index"`
	State JSON `json:"state"`
}

type Reply struct {
	Client int `json:"client"`
	Number int `json:"number"`
	Result any `json:"result"`
}

func encode(value any) JSON {
	data, err := json.Marshal(value)
	if err != nil {
		log.Fatal(err)
	}
	return data
}

func decode(data JSON, target any) {
	if err := json.Unmarshal(data, target); err != nil {
		log.Fatal(err)
	}
}
