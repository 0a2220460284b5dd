module go-mapreduce

go 1.27
