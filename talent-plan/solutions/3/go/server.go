// Milestone 3: a server for one client at a time.

package main

import (
	"bufio"
	"io"
	"net"
)

func runServer(store *Store, address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	for {
		connection, err := listener.Accept()
		if err != nil {
			return err
		}
		serve(store, connection)
	}
}

// serve answers requests until the client leaves.
func serve(store *Store, connection net.Conn) {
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
		reply, err := execute(store, request)
		check(err) // A failed write can leave an incomplete record. The next start removes it.
		if _, err := io.WriteString(connection, reply); err != nil {
			return
		}
	}
}
