// Milestone 4: a server with one goroutine for each client.

package main

import (
	"bufio"
	"io"
	"net"
	"sync"
)

func runServer(store *Store, address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	var lock sync.Mutex
	for {
		connection, err := listener.Accept()
		if err != nil {
			return err
		}
		go serve(store, &lock, connection)
	}
}

// serve answers requests until the client leaves. It holds the lock for a whole command, but never while it waits for the client.
func serve(store *Store, lock *sync.Mutex, connection net.Conn) {
	defer connection.Close()
	// The reader keeps the bytes that arrive after the current request.
	reader := bufio.NewReader(connection)
	for {
		request, err := readRequest(reader)
		if err == errInvalid {
			io.WriteString(connection, "-ERR invalid request\r\n")
		}
		if err != nil {
			return // The start of the next request is unknown, so the connection must end.
		}
		lock.Lock()
		reply, err := execute(store, request)
		check(err) // A failed write can leave an incomplete record. The next start removes it.
		lock.Unlock()
		if _, err := io.WriteString(connection, reply); err != nil {
			return
		}
	}
}
