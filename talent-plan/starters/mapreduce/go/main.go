// Finds the ten most frequent URLs. Write your code in job.go.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
)

// A pair is a URL and how often it occurs.
type pair struct {
	url   string
	count int
}

func main() {
	defer profile()()

	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "map":
		for partition, pairs := range mapTask(read(args[2]), number(args[1])) {
			show(pairs, fmt.Sprint(partition, " "))
		}
	case len(args) == 2 && args[0] == "reduce":
		var pairs []pair
		for words := strings.Fields(read(args[1])); len(words) >= 2; words = words[2:] {
			pairs = append(pairs, pair{words[0], number(words[1])})
		}
		show(reduceTask(pairs), "")
	case len(args) >= 2 && args[0] == "top":
		show(top(args[2:], number(args[1])), "")
	default:
		log.Fatal("usage: map PARTITIONS FILE | reduce FILE | top WORKERS FILE...")
	}
}

func read(path string) string {
	bytes, err := os.ReadFile(path)
	if err != nil {
		log.Fatal(err)
	}
	return string(bytes)
}

func number(word string) int {
	value, err := strconv.Atoi(word)
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func show(pairs []pair, prefix string) {
	for _, p := range pairs {
		fmt.Printf("%s%s %d\n", prefix, p.url, p.count)
	}
}
