module kvs

go 1.19
