"""Milestone 2: a log-structured store. Each line of the log is one record: a checksum, a space, and [key, value] as JSON.

Values stay in the log, and memory holds only the locations of their records.
"""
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


def append(file, records):
    """Appends records to a file, and waits until they are on the disk."""
    file.writelines(records)
    file.flush()
    os.fsync(file.fileno())


class Store:
    def __init__(self):
        """Opens the store in the current directory. Waits while another process has it open."""
        self.directory = os.open(".", os.O_RDONLY)
        fcntl.flock(self.directory, fcntl.LOCK_EX)
        self.log = open(LOG, "a+b")
        os.fsync(self.directory)  # The name of a new file is part of the directory.
        self.recover()

    def recover(self):
        """Builds the keydir from the log. Removes an incomplete last record: its write was interrupted, and was never confirmed."""
        self.keydir = {}  # the offset and the length of each key's newest record
        self.length = 0
        self.garbage = 0
        self.log.seek(0)
        for record in self.log:
            if not record.endswith(b"\n"):
                self.log.truncate(self.length)
                break
            self.apply(*decode(record), len(record))

    def apply(self, key, value, length):
        """Updates the keydir with the next record of the log, and counts the bytes that are no longer needed."""
        if key in self.keydir:
            _, old_length = self.keydir.pop(key)
            self.garbage += old_length
        if value is not None:
            self.keydir[key] = (self.length, length)
        self.length += length

    def get(self, key):
        """Returns the value, or None if the key is missing."""
        if key not in self.keydir:
            return None
        offset, length = self.keydir[key]
        self.log.seek(offset)
        _, value = decode(self.log.read(length))
        return value

    def set(self, key, value):
        self.write([(key, value)])

    def remove(self, key):
        """Removes the key. Returns whether it existed."""
        if key not in self.keydir:
            return False
        self.write([(key, None)])
        return True

    def write(self, changes):
        """Stores a list of (key, value). Returns when they are on the disk."""
        records = [encode(key, value) for key, value in changes]
        append(self.log, records)
        for (key, value), record in zip(changes, records):
            self.apply(key, value, len(record))
        if self.garbage > GARBAGE_LIMIT:
            self.compact()

    def compact(self):
        """Writes the current values to a new file, which then replaces the log in one step."""
        with open(NEW_LOG, "wb") as new_log:
            append(new_log, (encode(key, self.get(key)) for key in self.keydir))
        os.replace(NEW_LOG, LOG)
        os.fsync(self.directory)
        # Every record has moved, so the file and the keydir change together.
        self.log = open(LOG, "a+b")
        self.recover()
