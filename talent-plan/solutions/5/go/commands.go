// The commands of the server.

package main

import (
	"math"
	"strconv"
	"strings"
)

// A Batch holds changes that are not on the disk yet. Each command sees the earlier changes.
type Batch struct {
	store   *Store
	changes Changes
}

// Execute executes a request. The caller may send the reply only after Write.
func (b *Batch) Execute(request []string) string {
	is := func(name string, count int) bool {
		return len(request) == 1+count && strings.EqualFold(request[0], name)
	}
	switch {
	case is("PING", 0):
		return "+PONG\r\n"
	case is("SET", 2):
		b.changes[request[1]] = &request[2]
		return "+OK\r\n"
	case is("GET", 1):
		return bulk(b.get(request[1]))
	case is("DEL", 1):
		if _, found := b.get(request[1]); !found {
			return ":0\r\n"
		}
		b.changes[request[1]] = nil
		return ":1\r\n"
	case is("INCR", 1):
		return b.increment(request[1])
	}
	return "-ERR unknown command or wrong number of arguments\r\n"
}

// Write stores the changes. It returns when they are on the disk.
func (b *Batch) Write() error {
	if len(b.changes) == 0 {
		return nil
	}
	return b.store.Write(b.changes)
}

func (b *Batch) get(key string) (string, bool) {
	value, changed := b.changes[key]
	if !changed {
		return b.store.Get(key)
	}
	if value == nil {
		return "", false
	}
	return *value, true
}

func (b *Batch) increment(key string) string {
	text, found := b.get(key)
	if !found {
		text = "0"
	}
	old, err := strconv.ParseInt(text, 10, 64)
	if err != nil || old == math.MaxInt64 {
		return "-ERR value is not an integer or out of range\r\n"
	}
	text = strconv.FormatInt(old+1, 10)
	b.changes[key] = &text
	return ":" + text + "\r\n"
}
