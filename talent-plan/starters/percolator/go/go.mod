module percolator

go 1.19
