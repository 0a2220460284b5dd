// Joins two tables. Write your code in join.go.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
)

// A table is the text of a CSV file, and the numbers of the columns that the join compares.
type table struct {
	text    string
	columns []int
}

func main() {
	defer profile()()

	if len(os.Args) != 5 {
		log.Fatal("usage: LEFT COLUMNS RIGHT COLUMNS")
	}
	fmt.Println(join(read(os.Args[1], os.Args[2]), read(os.Args[3], os.Args[4])))
}

func read(path, columns string) table {
	bytes, err := os.ReadFile(path)
	if err != nil {
		log.Fatal(err)
	}
	result := table{text: string(bytes)}
	for _, column := range strings.Split(columns, ",") {
		result.columns = append(result.columns, number(column))
	}
	return result
}

func number(word string) int {
	value, err := strconv.Atoi(word)
	if err != nil {
		log.Fatal(err)
	}
	return value
}
