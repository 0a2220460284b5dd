// Milestone 2: a log-structured store.
//
// Each line of the log is one record: a checksum, a space, and [key, value] as JSON.

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"syscall"
)

const (
	logName      = "log"
	newLogName   = "log.new"
	garbageLimit = 1_000_000 // bytes
)

// Changes maps keys to their new values. The value nil means that the key is removed.
type Changes map[string]*string

type Store struct {
	directory *os.File
	log       *os.File
	values    map[string]string
	garbage   int // an estimate of the bytes of the log that are no longer needed
}

// OpenStore opens the store in the current directory. It waits while another process has it open.
func OpenStore() (*Store, error) {
	directory, err := os.Open(".")
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(directory.Fd()), syscall.LOCK_EX); err != nil {
		return nil, err
	}
	s := &Store{directory: directory, values: map[string]string{}}
	if err := s.openLog(); err != nil {
		return nil, err
	}
	return s, s.recover()
}

func (s *Store) openLog() (err error) {
	if s.log, err = os.OpenFile(logName, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o666); err != nil {
		return err
	}
	// The name of a new or renamed file is part of the directory.
	return s.directory.Sync()
}

// recover reads the log. It removes an incomplete last record: its write was interrupted, and was never confirmed.
func (s *Store) recover() error {
	data, err := io.ReadAll(s.log)
	if err != nil {
		return err
	}
	for length := 0; length < len(data); {
		line, _, complete := bytes.Cut(data[length:], []byte("\n"))
		if !complete {
			return s.log.Truncate(int64(length))
		}
		key, value, err := decode(line)
		if err != nil {
			return err
		}
		s.apply(key, value)
		length += len(line) + 1
	}
	return nil
}

func (s *Store) apply(key string, value *string) {
	if old, found := s.values[key]; found {
		s.garbage += len(key) + len(old) + 20
		delete(s.values, key)
	}
	if value != nil {
		s.values[key] = *value
	}
}

func (s *Store) Get(key string) (value string, found bool) {
	value, found = s.values[key]
	return value, found
}

func (s *Store) Set(key, value string) error {
	return s.Write(Changes{key: &value})
}

// Remove removes the key, and reports whether it existed.
func (s *Store) Remove(key string) (bool, error) {
	if _, found := s.values[key]; !found {
		return false, nil
	}
	return true, s.Write(Changes{key: nil})
}

// Write stores the changes. It returns when they are on the disk.
func (s *Store) Write(changes Changes) error {
	var records []byte
	for key, value := range changes {
		records = append(records, encode(key, value)...)
	}
	if err := writeAndSync(s.log, records); err != nil {
		return err
	}
	for key, value := range changes {
		s.apply(key, value)
	}
	if s.garbage > garbageLimit {
		return s.compact()
	}
	return nil
}

// compact writes the current values to a new file, which then replaces the log in one step.
func (s *Store) compact() error {
	var records []byte
	for key, value := range s.values {
		records = append(records, encode(key, &value)...)
	}
	newLog, err := os.Create(newLogName)
	if err != nil {
		return err
	}
	defer newLog.Close()
	if err := writeAndSync(newLog, records); err != nil {
		return err
	}
	if err := os.Rename(newLogName, logName); err != nil {
		return err
	}
	s.log.Close()
	s.garbage = 0
	return s.openLog()
}

func writeAndSync(file *os.File, records []byte) error {
	if _, err := file.Write(records); err != nil {
		return err
	}
	return file.Sync()
}

// encode returns a record. JSON escapes line breaks.
func encode(key string, value *string) string {
	text, _ := json.Marshal([]*string{&key, value}) // Marshal cannot fail for strings.
	return fmt.Sprintf("%s %s\n", checksum(text), text)
}

func decode(line []byte) (key string, value *string, err error) {
	stored, text, _ := bytes.Cut(line, []byte(" "))
	if string(stored) != checksum(text) {
		return "", nil, errors.New("the log is damaged")
	}
	err = json.Unmarshal(text, &[]any{&key, &value})
	return key, value, err
}

func checksum(text []byte) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text))
}
