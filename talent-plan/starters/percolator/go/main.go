// Reads events and prints answers. Write your code in percolator.go.
package main

import (
	"encoding/json"
	"io"
	"log"
	"os"
	"strings"
)

type event struct {
	Now                         int64
	Event, ID, From, Key, Value string
	Message                     Message
}

// A Node is the connection to the simulator. Now is the time in milliseconds.
type Node struct {
	Now    int64
	input  *json.Decoder
	answer map[string]any
	lastID int64
}

// nextEvent prints the answer to the previous event, and reads the next event.
func (n *Node) nextEvent() (e event) {
	if n.answer != nil {
		if err := json.NewEncoder(os.Stdout).Encode(n.answer); err != nil {
			log.Fatal(err)
		}
	}
	if err := n.input.Decode(&e); err == io.EOF {
		os.Exit(0)
	} else if err != nil {
		log.Fatal(err)
	}
	n.Now, n.answer = e.Now, map[string]any{}
	return e
}

func (n *Node) send(to string, message Message) {
	sent, _ := n.answer["send"].([]any)
	n.answer["send"] = append(sent, map[string]any{"to": to, "message": message})
}

// Request sends the message once. It returns the reply, or nil after 100 ms.
func (n *Node) Request(to string, message Message) *Message {
	n.lastID++
	message.ID = n.lastID
	n.send(to, message)
	return n.receive(100, message.ID)
}

// Wait lets this much time pass.
func (n *Node) Wait(milliseconds int64) {
	n.receive(milliseconds, -1)
}

func (n *Node) receive(milliseconds, id int64) *Message {
	deadline := n.Now + milliseconds
	n.answer["wake"] = deadline
	for n.Now < deadline {
		if e := n.nextEvent(); e.Event == "message" && e.Message.ID == id {
			return &e.Message
		}
	}
	return nil
}

func main() {
	node := &Node{input: json.NewDecoder(os.Stdin)}
	name := node.nextEvent().ID
	client, handle := &Client{node: node}, NewStore().Handle
	if name == "oracle" {
		handle = new(Oracle).Handle
	}
	for {
		result := map[string]any{}
		switch e := node.nextEvent(); e.Event {
		case "begin":
			client.Begin()
		case "get":
			result["value"] = client.Get(e.Key)
		case "set":
			client.Set(e.Key, e.Value)
		case "commit":
			result["outcome"] = client.Commit()
		default:
			if e.Event == "message" && !strings.HasPrefix(name, "client") {
				reply := handle(e.Message, node.Now)
				reply.ID = e.Message.ID
				node.send(e.From, reply)
			}
			continue
		}
		node.answer["result"] = result
	}
}
