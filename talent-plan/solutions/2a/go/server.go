package main

// Server is the type that main runs.
type Server = Raft
