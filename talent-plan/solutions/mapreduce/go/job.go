package main

import (
	"hash/fnv"
	"strings"
	"sync"
	"sync/atomic"
)

// mapTask counts the lines of the text. It returns one list for each partition.
func mapTask(text string, partitions int) [][]pair {
	counts := map[string]int{}
	for text != "" {
		var url string
		url, text, _ = strings.Cut(text, "\n")
		counts[url]++
	}
	lists := make([][]pair, partitions)
	for url, count := range counts {
		i := partition(url, partitions)
		lists[i] = append(lists[i], pair{url, count})
	}
	return lists
}

// partition returns the same number for the same URL in every process, because FNV has no random seed.
func partition(url string, partitions int) int {
	hash := fnv.New32a()
	hash.Write([]byte(url))
	return int(hash.Sum32() % uint32(partitions))
}

// reduceTask adds up the counts of each URL, and returns the ten most frequent URLs.
func reduceTask(pairs []pair) []pair {
	counts := map[string]int{}
	for _, p := range pairs {
		counts[p.url] += p.count
	}
	var best []pair
	for url, count := range counts {
		i := len(best)
		for i > 0 && (count > best[i-1].count || count == best[i-1].count && url < best[i-1].url) {
			i--
		}
		best = append(best, pair{})
		copy(best[i+1:], best[i:])
		best[i] = pair{url, count}
		if len(best) > 10 {
			best = best[:10]
		}
	}
	return best
}

// top returns the ten most frequent URLs of all files.
func top(paths []string, workers int) []pair {
	mapped := inParallel(len(paths), workers, func(i int) [][]pair {
		return mapTask(read(paths[i]), workers)
	})
	reduced := inParallel(workers, workers, func(i int) []pair {
		var pairs []pair
		for _, lists := range mapped {
			pairs = append(pairs, lists[i]...)
		}
		return reduceTask(pairs)
	})
	// Each URL is in one partition, so the ten best URLs are among the ten best of each partition.
	var candidates []pair
	for _, best := range reduced {
		candidates = append(candidates, best...)
	}
	return reduceTask(candidates)
}

// inParallel returns the results of the tasks. A worker takes the next task when it is free, so a long task delays no others.
func inParallel[T any](tasks, workers int, run func(int) T) []T {
	results := make([]T, tasks)
	var taken atomic.Int64
	var group sync.WaitGroup
	group.Add(workers)
	for worker := 0; worker < workers; worker++ {
		go func() {
			defer group.Done()
			for i := int(taken.Add(1)) - 1; i < tasks; i = int(taken.Add(1)) - 1 {
				results[i] = run(i)
			}
		}()
	}
	group.Wait()
	return results
}
