package main

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

func answered(operation string, argument, result, called int64) call {
	returned := called + 1
	return call{operation, argument, called, &returned, result}
}

func TestVerdicts(t *testing.T) {
	first, second := answered("set", 1, 0, 0), answered("set", 2, 0, 10)
	unknown := call{Operation: "set", Argument: 2, Called: 10}

	for _, test := range []struct {
		name           string
		calls          []call
		isLinearizable bool
	}{
		{"current read", []call{first, second, answered("get", 0, 2, 20)}, true},
		{"stale read", []call{first, second, answered("get", 0, 1, 20)}, false},
		{"unknown write without effect", []call{first, unknown, answered("get", 0, 1, 20)}, true},
		{"unknown write with effect", []call{first, unknown, answered("get", 0, 2, 20)}, true},
		{"unknown write undone", []call{first, unknown, answered("get", 0, 2, 20), answered("get", 0, 1, 30)}, false},
		{"lost write", []call{first, answered("delete", 0, 0, 10)}, false},
		{"lost increment", []call{answered("increment", 0, 1, 0), answered("increment", 0, 1, 10)}, false},
	} {
		if porcupine.CheckOperations(model, operations(test.calls)) != test.isLinearizable {
			t.Errorf("%s: expected linearizable = %v", test.name, test.isLinearizable)
		}
	}
}
