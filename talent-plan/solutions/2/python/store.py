"""Milestone 2: a log-structured store. Each line of the log is one record: a checksum, a space, and [key, value] as JSON."""
import fcntl
import json
import os
import zlib

LOG = "log"
NEW_LOG = "log.new"
GARBAGE_LIMIT = 1_000_000  # bytes


def encode(key, value):
    """Returns a record. The value None means that the key was removed. JSON escapes line breaks."""
    text = json.dumps([key, value]).encode()
    return b"%08x %s\n" % (zlib.crc32(text), text)


def decode(record):
    checksum, text = record[:9], record[9:-1]
    if checksum != b"%08x " % zlib.crc32(text):
        raise ValueError("the log is damaged")
    return json.loads(text)


def append(file, data):
    """Appends data to a file, and waits until it is on the disk."""
    file.write(data)
    file.flush()
    os.fsync(file.fileno())


class Store:
    def __init__(self):
        """Opens the store in the current directory. Waits while another process has it open."""
        self.directory = os.open(".", os.O_RDONLY)
        fcntl.flock(self.directory, fcntl.LOCK_EX)
        self.values = {}
        self.garbage = 0
        self.log = open(LOG, "a+b")
        os.fsync(self.directory)  # The name of a new file is part of the directory.
        self.recover()

    def recover(self):
        """Reads the log. Removes an incomplete last record: its write was interrupted, and was never confirmed."""
        self.log.seek(0)
        length = 0
        for record in self.log.readlines():
            if not record.endswith(b"\n"):
                self.log.truncate(length)
                break
            self.apply(*decode(record))
            length += len(record)

    def apply(self, key, value):
        """Changes the values in memory, and counts the bytes of the log that are no longer needed."""
        if key in self.values:
            self.garbage += len(key) + len(self.values.pop(key)) + 20
        if value is not None:
            self.values[key] = value

    def get(self, key):
        """Returns the value, or None if the key is missing."""
        return self.values.get(key)

    def set(self, key, value):
        self.write([(key, value)])

    def remove(self, key):
        """Removes the key. Returns whether it existed."""
        if key not in self.values:
            return False
        self.write([(key, None)])
        return True

    def write(self, changes):
        """Stores a list of (key, value). Returns when they are on the disk."""
        append(self.log, b"".join(encode(key, value) for key, value in changes))
        for key, value in changes:
            self.apply(key, value)
        if self.garbage > GARBAGE_LIMIT:
            self.compact()

    def compact(self):
        """Writes the current values to a new file, which then replaces the log in one step."""
        with open(NEW_LOG, "wb") as new_log:
            append(new_log, b"".join(encode(key, value) for key, value in self.values.items()))
        os.replace(NEW_LOG, LOG)
        os.fsync(self.directory)
        self.log = open(LOG, "a+b")
        self.garbage = 0
