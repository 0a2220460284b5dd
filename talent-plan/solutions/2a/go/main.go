// This program reads one event in each line, and prints one answer for each.
package main

import (
	"encoding/json"
	"io"
	"log"
	"os"
)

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
