package main

// Insertion sort is faster than merge sort up to this length.
const short = 16

// merge fills output with the numbers of two sorted slices, sorted.
func merge(left, right, output []int64) {
	l, r := 0, 0
	for l < len(left) && r < len(right) {
		// Go compiles this form without a jump. The processor would mispredict half of the jumps.
		smaller, fromLeft := right[r], 0
		if candidate := left[l]; candidate <= smaller {
			smaller, fromLeft = candidate, 1
		}
		output[l+r] = smaller
		l += fromLeft
		r += 1 - fromLeft
	}
	copy(output[l+r:], left[l:])
	copy(output[len(left)+r:], right[r:])
}

// mergeSort sorts the numbers with up to this number of goroutines.
func mergeSort(numbers []int64, threads int) {
	sortInto(append([]int64(nil), numbers...), numbers, threads)
}

// sortInto sorts target. Both slices must hold the same numbers. They swap their roles at each level, so no level allocates.
func sortInto(scratch, target []int64, threads int) {
	if len(target) <= short {
		insertionSort(target)
		return
	}
	middle := len(target) / 2
	if threads > 1 {
		done := make(chan struct{})
		go func() {
			sortInto(target[:middle], scratch[:middle], threads/2)
			close(done)
		}()
		sortInto(target[middle:], scratch[middle:], threads-threads/2)
		<-done
	} else {
		sortInto(target[:middle], scratch[:middle], 1)
		sortInto(target[middle:], scratch[middle:], 1)
	}
	merge(scratch[:middle], scratch[middle:], target)
}

func insertionSort(numbers []int64) {
	for end, number := range numbers {
		i := end
		for ; i > 0 && numbers[i-1] > number; i-- {
			numbers[i] = numbers[i-1]
		}
		numbers[i] = number
	}
}
