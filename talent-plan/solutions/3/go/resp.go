// RESP, the protocol of Redis.

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	maxArguments = 1024
	maxBytes     = 16_000_000
)

var errInvalid = errors.New("invalid request")

// readRequest returns the arguments of the next request. The error is errInvalid if the request is not RESP or not UTF-8.
func readRequest(reader *bufio.Reader) ([]string, error) {
	count, err := readLength(reader, '*', maxArguments)
	if err != nil {
		return nil, err
	}
	request := make([]string, count)
	for i := range request {
		if request[i], err = readArgument(reader); err != nil {
			return nil, err
		}
	}
	return request, nil
}

func readArgument(reader *bufio.Reader) (string, error) {
	length, err := readLength(reader, '$', maxBytes)
	if err != nil {
		return "", err
	}
	data := make([]byte, length+2)
	if _, err := io.ReadFull(reader, data); err != nil {
		return "", err
	}
	if string(data[length:]) != "\r\n" || !utf8.Valid(data) {
		return "", errInvalid
	}
	return string(data[:length]), nil
}

// readLength reads a line such as *3 or $5. It checks the number, because the client can send any number.
func readLength(reader *bufio.Reader, prefix byte, limit int) (int, error) {
	// Unlike ReadString, ReadSlice stops when the buffer is full. So an endless line cannot fill the memory.
	line, err := reader.ReadSlice('\n')
	if err == bufio.ErrBufferFull {
		return 0, errInvalid
	} else if err != nil {
		return 0, err
	}
	length, err := strconv.Atoi(strings.TrimSuffix(string(line[1:]), "\r\n"))
	if line[0] != prefix || err != nil || length < 0 || length > limit {
		return 0, errInvalid
	}
	return length, nil
}

// bulk returns the reply for a value, or for a missing key.
func bulk(value string, found bool) string {
	if !found {
		return "$-1\r\n"
	}
	return fmt.Sprintf("$%d\r\n%s\r\n", len(value), value)
}
