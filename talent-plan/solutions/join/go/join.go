package main

import (
	"runtime"
	"strings"
)

// join returns the sum of the left table's first column over all matching pairs of rows.
func join(left, right table) int {
	matches := build(right)
	parts := split(left.text, runtime.NumCPU())
	sums := make(chan int)
	for _, part := range parts {
		go func(part string) { sums <- probe(table{part, left.columns}, matches) }(part)
	}
	total := 0
	for range parts {
		total += <-sums
	}
	return total
}

// build returns the number of rows for each key. The sum needs nothing else from the right table.
func build(right table) map[string]int {
	matches := map[string]int{}
	forEachRow(right, func(key []byte, _ string) { matches[string(key)]++ })
	return matches
}

// probe returns the sum for a part of the left table. It only reads the hash table, so it needs no lock.
func probe(left table, matches map[string]int) (sum int) {
	forEachRow(left, func(key []byte, first string) { sum += number(first) * matches[string(key)] })
	return sum
}

// forEachRow calls visit with the key and the first field of each row.
func forEachRow(t table, visit func(key []byte, first string)) {
	var fields []string
	var key []byte
	for text := t.text; text != ""; {
		var line, field string
		line, text, _ = strings.Cut(text, "\n")
		fields, key = fields[:0], key[:0]
		for line != "" {
			field, line, _ = strings.Cut(line, ",")
			fields = append(fields, field)
		}
		for _, column := range t.columns {
			// Without the comma, the fields 1 and 23 would give the same key as 12 and 3.
			key = append(append(key, fields[column]...), ',')
		}
		visit(key, fields[0])
	}
}

// split cuts the text between lines, into up to count parts of similar size.
func split(text string, count int) (parts []string) {
	for ; text != ""; count-- {
		end := len(text) / count
		for end < len(text) && (end == 0 || text[end-1] != '\n') {
			end++
		}
		parts, text = append(parts, text[:end]), text[end:]
	}
	return parts
}
