// The log in memory.

package main

type Log struct {
	entries map[int]Entry // by index
	last    int
}

// newLog returns an empty log. Entry 0 has no command: it only gives entry 1 a predecessor.
func newLog() Log {
	return Log{entries: map[int]Entry{0: {}}}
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
}

// truncate removes the entries after last.
func (l *Log) truncate(last int) {
	for ; l.last > last; l.last-- {
		delete(l.entries, l.last)
	}
}
