// Milestone 2: a log-structured store.
//
// Each line of the log is one record: a checksum, a space, and [key, value] as JSON.
// Values stay in the log, and memory holds only the locations of their records.

package main

import (
	"bufio"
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

// A location is the range of bytes that a record has in the log.
type location struct {
	offset int64
	length int
}

type Store struct {
	directory *os.File
	log       *os.File
	length    int64               // of the log
	keydir    map[string]location // the newest record of each key
	garbage   int                 // the bytes of the log that are no longer needed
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
	s := &Store{directory: directory}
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

// recover builds the keydir from the log, one record at a time. It removes an incomplete last record:
// its write was interrupted, and was never confirmed.
func (s *Store) recover() error {
	s.keydir, s.length, s.garbage = map[string]location{}, 0, 0
	reader := bufio.NewReader(s.log)
	for {
		record, err := reader.ReadBytes('\n')
		if err == io.EOF && len(record) > 0 {
			return s.log.Truncate(s.length)
		} else if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := s.apply(record); err != nil {
			return err
		}
	}
}

// apply updates the keydir with the next record of the log.
func (s *Store) apply(record []byte) error {
	key, value, err := decode(record)
	if err != nil {
		return err
	}
	s.garbage += s.keydir[key].length
	delete(s.keydir, key)
	if value != nil {
		s.keydir[key] = location{s.length, len(record)}
	}
	s.length += int64(len(record))
	return nil
}

// Get reads a value from the log. It ends the program if the disk fails.
func (s *Store) Get(key string) (value string, found bool) {
	place, found := s.keydir[key]
	if !found {
		return "", false
	}
	record := make([]byte, place.length)
	_, err := s.log.ReadAt(record, place.offset)
	check(err)
	_, stored, err := decode(record)
	check(err)
	return *stored, true
}

func (s *Store) Set(key, value string) error {
	return s.Write(Changes{key: &value})
}

// Remove removes the key, and reports whether it existed.
func (s *Store) Remove(key string) (bool, error) {
	if _, found := s.keydir[key]; !found {
		return false, nil
	}
	return true, s.Write(Changes{key: nil})
}

// Write stores the changes. It returns when they are on the disk.
func (s *Store) Write(changes Changes) error {
	var records [][]byte
	for key, value := range changes {
		records = append(records, encode(key, value))
	}
	if _, err := s.log.Write(bytes.Join(records, nil)); err != nil {
		return err
	}
	if err := s.log.Sync(); err != nil {
		return err
	}
	for _, record := range records {
		if err := s.apply(record); err != nil {
			return err
		}
	}
	if s.garbage > garbageLimit {
		return s.compact()
	}
	return nil
}

// compact writes the current values to a new file, which then replaces the log in one step.
func (s *Store) compact() error {
	newLog, err := os.Create(newLogName)
	if err != nil {
		return err
	}
	defer newLog.Close()
	for key := range s.keydir {
		value, _ := s.Get(key)
		if _, err := newLog.Write(encode(key, &value)); err != nil {
			return err
		}
	}
	if err := newLog.Sync(); err != nil {
		return err
	}
	if err := os.Rename(newLogName, logName); err != nil {
		return err
	}

	// Every record has moved, so the file and the keydir change together.
	s.log.Close()
	if err := s.openLog(); err != nil {
		return err
	}
	return s.recover()
}

// encode returns a record. JSON escapes line breaks.
func encode(key string, value *string) []byte {
	text, _ := json.Marshal([]*string{&key, value}) // Marshal cannot fail for strings.
	return fmt.Appendf(nil, "%s %s\n", checksum(text), text)
}

func decode(record []byte) (key string, value *string, err error) {
	stored, text, _ := bytes.Cut(record[:len(record)-1], []byte(" "))
	if string(stored) != checksum(text) {
		return "", nil, errors.New("the log is damaged")
	}
	err = json.Unmarshal(text, &[]any{&key, &value})
	return key, value, err
}

func checksum(text []byte) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text))
}
