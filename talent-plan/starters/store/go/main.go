// A key-value store. Run `lesson` to see what it does not do yet.
package main

import (
	"fmt"
	"os"
)

func main() {
	fmt.Fprintln(os.Stderr, "not implemented:", os.Args[1:])
	os.Exit(1)
}
