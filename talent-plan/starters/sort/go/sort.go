package main

// merge fills output with the numbers of two sorted slices, sorted.
func merge(left, right, output []int64) {
	panic("not implemented: merge")
}

// mergeSort sorts the numbers with up to this number of goroutines.
func mergeSort(numbers []int64, threads int) {
	panic("not implemented: mergeSort")
}
