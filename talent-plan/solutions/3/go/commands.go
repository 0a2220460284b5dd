// The commands of the server.

package main

import "strings"

// execute executes a request, and returns its reply. It fails only if the disk fails.
func execute(store *Store, request []string) (string, error) {
	is := func(name string, count int) bool {
		return len(request) == 1+count && strings.EqualFold(request[0], name)
	}
	switch {
	case is("PING", 0):
		return "+PONG\r\n", nil
	case is("SET", 2):
		return "+OK\r\n", store.Set(request[1], request[2])
	case is("GET", 1):
		return bulk(store.Get(request[1])), nil
	case is("DEL", 1):
		found, err := store.Remove(request[1])
		if !found {
			return ":0\r\n", err
		}
		return ":1\r\n", err
	}
	return "-ERR unknown command or wrong number of arguments\r\n", nil
}
