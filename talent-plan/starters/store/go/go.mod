module kvs

go 1.27
