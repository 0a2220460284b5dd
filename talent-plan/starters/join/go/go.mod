module go-join

go 1.27
