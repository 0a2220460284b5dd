// Sorts files of 64-bit integers. Write your code in sort.go.
package main

import (
	"encoding/binary"
	"log"
	"os"
	"sort"
	"strconv"
)

func main() {
	defer profile()()

	switch args := os.Args[1:]; {
	case len(args) == 4 && args[0] == "merge":
		left, right := read(args[1]), read(args[2])
		output := make([]int64, len(left)+len(right))
		merge(left, right, output)
		write(args[3], output)
	case len(args) == 4 && args[0] == "sort":
		threads, err := strconv.Atoi(args[1])
		check(err)
		numbers := read(args[2])
		mergeSort(numbers, threads)
		write(args[3], numbers)
	case len(args) == 3 && args[0] == "standard":
		numbers := read(args[1])
		sort.Slice(numbers, func(i, j int) bool { return numbers[i] < numbers[j] })
		write(args[2], numbers)
	default:
		log.Fatal("usage: merge LEFT RIGHT OUTPUT | sort THREADS INPUT OUTPUT | standard INPUT OUTPUT")
	}
}

func read(path string) []int64 {
	bytes, err := os.ReadFile(path)
	check(err)
	numbers := make([]int64, len(bytes)/8)
	for i := range numbers {
		numbers[i] = int64(binary.LittleEndian.Uint64(bytes[8*i:]))
	}
	return numbers
}

func write(path string, numbers []int64) {
	bytes := make([]byte, 8*len(numbers))
	for i, number := range numbers {
		binary.LittleEndian.PutUint64(bytes[8*i:], uint64(number))
	}
	check(os.WriteFile(path, bytes, 0o644))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
