module percolator

go 1.27
