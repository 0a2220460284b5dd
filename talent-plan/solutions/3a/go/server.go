package main

// Server is the type that main runs in lab 3A.
type Server = Store
