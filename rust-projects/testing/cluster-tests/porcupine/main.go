// Porcupine judges the histories that `faults --histories` has recorded. It is a linearizability
// checker by Anish Athalye, so a mistake in our own checker cannot hide a violation.
//
// Usage:
//
//	go run . HISTORIES
//
// The exit code is 0 if all histories are linearizable, 1 if one is not, and 2 if the file cannot
// be read or a check takes too long. Each violation is drawn in an HTML file beside HISTORIES.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// timeLimit is the maximum time for the history of one key.
const timeLimit = time.Minute

// history is one line of the file: all calls on one key.
type history struct {
	Key   string
	Calls []call
}

// call is one operation of a client. Times are in nanoseconds on one monotonic clock.
type call struct {
	// Operation is "get", "set", "delete" or "increment".
	Operation string
	// Argument is the value of a "set". It is unique, and never 0.
	Argument int64
	Called   int64
	// Returned is nil if the outcome is unknown: the call may take effect at any later time.
	Returned *int64
	// Result is the value that was read, the number of deleted keys, or the incremented value.
	Result int64
}

// step applies a call to the value of a key, which is 0 while the key is missing. It returns
// whether that explains the call's result, and the new value.
func step(value int64, c call) (bool, int64) {
	var result int64
	switch c.Operation {
	case "get":
		result = value
	case "set":
		value = c.Argument
	case "delete":
		if value != 0 {
			result = 1
		}
		value = 0
	case "increment":
		value++
		result = value
	default:
		panic("unknown operation " + c.Operation)
	}
	return c.Returned == nil || c.Result == result, value
}

// Calls with an unknown outcome are interchangeable if they have the same operation, unless a read
// shows their value. The search would try each subset of them, so the model accepts them only in
// the order in which they were made. This can never make a history linearizable.
var interchangeable = map[string]int{"set": 0, "delete": 1, "increment": 2}

// input is a call with its position among the interchangeable ones, from 1; 0 for other calls.
type input struct {
	call
	position int
}

// state is the value of a key, and the number of interchangeable calls of each kind so far.
type state struct {
	value   int64
	applied [3]int
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, given, _ any) (bool, any) {
		s, in := before.(state), given.(input)
		if in.position > 0 {
			kind := interchangeable[in.Operation]
			if s.applied[kind]++; s.applied[kind] != in.position {
				return false, before
			}
		}

		isValid, value := step(s.value, in.call)
		return isValid, state{value, s.applied}
	},
	DescribeOperation: func(given, _ any) string {
		in := given.(input)
		if in.Returned == nil {
			return fmt.Sprintf("%s(%d): unknown", in.Operation, in.Argument)
		}
		return fmt.Sprintf("%s(%d): %d", in.Operation, in.Argument, in.Result)
	},
}

// operations converts calls, which must be ordered by their start. A call with an unknown outcome
// never returns, so it can also come after all others, where it has no visible effect.
func operations(calls []call) []porcupine.Operation {
	wasRead := map[int64]bool{}
	for _, c := range calls {
		if c.Operation == "get" && c.Result != 0 {
			wasRead[c.Result] = true
		}
	}

	var all []porcupine.Operation
	positions := map[string]int{}
	for _, c := range calls {
		in, returned := input{call: c}, int64(math.MaxInt64)
		switch {
		case c.Returned != nil:
			returned = *c.Returned
		case c.Operation == "get":
			continue
		case !wasRead[c.Argument]:
			positions[c.Operation]++
			in.position = positions[c.Operation]
		}
		all = append(all, porcupine.Operation{Input: in, Call: c.Called, Return: returned})
	}
	return all
}

// check judges each history in the file at path, and returns the number of each verdict.
func check(path string) (map[porcupine.CheckResult]int, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	verdicts := map[porcupine.CheckResult]int{}
	decoder := json.NewDecoder(file)
	decoder.DisallowUnknownFields()
	for {
		var h history
		if err := decoder.Decode(&h); errors.Is(err, io.EOF) {
			return verdicts, nil
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}

		all := operations(h.Calls)
		verdict := porcupine.CheckOperationsTimeout(model, all, timeLimit)
		verdicts[verdict]++
		if verdict == porcupine.Illegal {
			_, info := porcupine.CheckOperationsVerbose(model, all, timeLimit)
			picture := fmt.Sprintf("%s.%s.html", path, h.Key)
			fmt.Printf("the history of %s is not linearizable: see %s\n", h.Key, picture)
			if err := porcupine.VisualizePath(model, info, picture); err != nil {
				return nil, err
			}
		}
	}
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run . HISTORIES")
		os.Exit(2)
	}

	verdicts, err := check(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}

	accepted, violated := verdicts[porcupine.Ok], verdicts[porcupine.Illegal]
	inconclusive := verdicts[porcupine.Unknown]
	fmt.Printf("Porcupine: %d histories linearizable, %d inconclusive, %d violated\n",
		accepted, inconclusive, violated)

	if violated > 0 {
		os.Exit(1)
	}
	if inconclusive > 0 || accepted == 0 {
		os.Exit(2)
	}
}
