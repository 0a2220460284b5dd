package main

// mapTask counts the lines of the text. It returns one list for each partition.
func mapTask(text string, partitions int) [][]pair {
	panic("not implemented: mapTask")
}

// reduceTask adds up the counts of each URL, and returns the ten most frequent URLs.
func reduceTask(pairs []pair) []pair {
	panic("not implemented: reduceTask")
}

// top returns the ten most frequent URLs of all files.
func top(paths []string, workers int) []pair {
	panic("not implemented: top")
}
