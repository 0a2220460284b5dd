// The command line of the store.
package main

import (
	"fmt"
	"log"
	"os"
)

const usage = "usage: kvs set KEY VALUE | get KEY | rm KEY | --addr IP:PORT | -V"

func main() {
	arguments := os.Args[1:]
	is := func(name string, count int) bool { return len(arguments) == 1+count && arguments[0] == name }
	switch {
	case is("-V", 0):
		fmt.Println("kvs 0.1.0")
	case is("set", 2):
		check(open().Set(arguments[1], arguments[2]))
	case is("get", 1):
		value, found := open().Get(arguments[1])
		if !found {
			value = "Key not found"
		}
		fmt.Println(value)
	case is("rm", 1):
		found, err := open().Remove(arguments[1])
		check(err)
		if !found {
			fmt.Println("Key not found")
			os.Exit(1)
		}
	case is("--addr", 1):
		check(runServer(open(), arguments[1]))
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
