package main

import (
	"log"
	"os"
	"runtime"
	"runtime/pprof"
)

// profile records the profiles whose files the variables CPU_PROFILE and HEAP_PROFILE name.
// It returns the function that finishes them.
func profile() (finish func()) {
	if file := createProfile("CPU_PROFILE"); file != nil {
		if err := pprof.StartCPUProfile(file); err != nil {
			log.Fatal(err)
		}
	}

	return func() {
		pprof.StopCPUProfile()
		if file := createProfile("HEAP_PROFILE"); file != nil {
			// The profile counts allocations only up to the last garbage collection.
			runtime.GC()
			if err := pprof.Lookup("allocs").WriteTo(file, 0); err != nil {
				log.Fatal(err)
			}
		}
	}
}

// createProfile creates the file that an environment variable names. It returns nil if the variable is not set.
func createProfile(variable string) *os.File {
	path := os.Getenv(variable)
	if path == "" {
		return nil
	}

	file, err := os.Create(path)
	if err != nil {
		log.Fatal(err)
	}
	return file
}
