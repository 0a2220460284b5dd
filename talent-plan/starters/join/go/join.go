package main

// join returns the sum of the left table's first column over all matching pairs of rows.
func join(left, right table) int {
	panic("not implemented: join")
}
