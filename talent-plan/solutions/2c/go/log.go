// The log in memory. It records its changes for the disk.

package main

import "strconv"

type Log struct {
	entries map[int]Entry // by index
	last    int
	writes  map[string]any // the changes during the current event
}

// newLog returns an empty log. Entry 0 has no command: it only gives entry 1 a predecessor.
func newLog() Log {
	return Log{entries: map[int]Entry{0: {}}, writes: map[string]any{}}
}

func (l *Log) term(index int) int {
	return l.entries[index].Term
}

func (l *Log) has(index, term int) bool {
	entry, found := l.entries[index]
	return found && entry.Term == term
}

func (l *Log) append(entry Entry) {
	l.last++
	l.entries[l.last] = entry
	l.writes[entryKey(l.last)] = entry
}

func (l *Log) remove(index int) {
	delete(l.entries, index)
	l.writes[entryKey(index)] = nil
}

// truncate removes the entries after last.
func (l *Log) truncate(last int) {
	for ; l.last > last; l.last-- {
		l.remove(l.last)
	}
}

// entryKey returns the key of an entry on the disk.
func entryKey(index int) string {
	return "entry " + strconv.Itoa(index)
}
