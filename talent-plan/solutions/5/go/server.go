// Milestone 5: one goroutine for each client, and one goroutine that executes all commands.

package main

import (
	"bufio"
	"io"
	"net"
)

// A job is a request, and the channel for its reply.
type job struct {
	request []string
	reply   chan string
}

func runServer(store *Store, address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	queue := make(chan job, 1024)
	go commit(store, queue)
	for {
		connection, err := listener.Accept()
		if err != nil {
			return err
		}
		go serve(queue, connection)
	}
}

// commit executes all waiting requests, stores their changes with one sync, and only then releases their replies.
func commit(store *Store, queue <-chan job) {
	for first := range queue {
		waiting := []job{first}
		for len(queue) > 0 {
			waiting = append(waiting, <-queue)
		}
		batch := Batch{store, Changes{}}
		replies := make([]string, len(waiting))
		for i, job := range waiting {
			replies[i] = batch.Execute(job.request)
		}
		// During the sync, the other goroutines fill the queue again.
		check(batch.Write())
		for i, job := range waiting {
			job.reply <- replies[i]
		}
	}
}

// serve passes the requests of one client to the queue, and sends the replies.
func serve(queue chan<- job, connection net.Conn) {
	defer connection.Close()
	// The reader keeps the bytes that arrive after the current request.
	reader := bufio.NewReader(connection)
	reply := make(chan string, 1)
	for {
		request, err := readRequest(reader)
		if err == errInvalid {
			io.WriteString(connection, "-ERR invalid request\r\n")
		}
		if err != nil {
			return // The start of the next request is unknown, so the connection must end.
		}
		queue <- job{request, reply}
		if _, err := io.WriteString(connection, <-reply); err != nil {
			return
		}
	}
}
