// The command line of the store.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
)

const usage = "usage: kvs set KEY VALUE | get KEY | rm KEY | batch | -V"

func main() {
	arguments := os.Args[1:]
	switch {
	case slices.Equal(arguments, []string{"-V"}):
		fmt.Println("kvs 0.1.0")
	case slices.Equal(arguments, []string{"batch"}):
		batch(open())
	default:
		execute(open(), arguments)
	}
}

// batch executes each line of standard input as a command, until one fails.
func batch(store *Store) {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20) // The default limit of 64 KiB is shorter than the longest value.
	for lines.Scan() {
		execute(store, strings.Fields(lines.Text()))
	}
	check(lines.Err())
}

// execute executes one command. It ends the program if the command fails.
func execute(store *Store, command []string) {
	is := func(name string, count int) bool { return len(command) == 1+count && command[0] == name }
	switch {
	case is("set", 2):
		check(store.Set(command[1], command[2]))
	case is("get", 1):
		value, found := store.Get(command[1])
		if !found {
			value = "Key not found"
		}
		fmt.Println(value)
	case is("rm", 1):
		found, err := store.Remove(command[1])
		check(err)
		if !found {
			fmt.Println("Key not found")
			os.Exit(1)
		}
	default:
		fmt.Fprintln(os.Stderr, usage)
		os.Exit(2)
	}
}

func open() *Store {
	store, err := OpenStore()
	check(err)
	return store
}

// check ends the program with exit code 1 if there is an error.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
