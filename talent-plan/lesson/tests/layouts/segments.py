"""A correct store for milestone 2 whose log is split into segments, the files 1.log, 2.log and so on."""

import json
import os
import zlib

SEGMENT_BYTES = 300_000
GARBAGE_LIMIT = 1_000_000


def decode(record):
    if record[:9] != b"%08x " % zlib.crc32(record[9:-1]):
        raise ValueError("the log is damaged")
    return json.loads(record[9:])


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def segments():
    return sorted(int(name.removesuffix(".log")) for name in os.listdir() if name.endswith(".log"))


class Store:
    def __init__(self):
        self.keydir = {}
        self.garbage = 0
        for self.active in segments() or [1]:
            self.replay()
        sync(".")

    def replay(self):
        self.length = 0
        with open(f"{self.active}.log", "a+b") as segment:
            segment.seek(0)
            for record in segment:
                if not record.endswith(b"\n"):
                    segment.truncate(self.length)
                    break
                self.apply(record)

    def apply(self, record):
        key, value = decode(record)
        self.garbage += self.keydir.pop(key, (0, 0, 0))[2]
        if value is not None:
            self.keydir[key] = (self.active, self.length, len(record))
        self.length += len(record)

    def read(self, key):
        number, offset, length = self.keydir[key]
        with open(f"{number}.log", "rb") as segment:
            segment.seek(offset)
            return segment.read(length)

    def get(self, key):
        return decode(self.read(key))[1] if key in self.keydir else None

    def remove(self, key):
        exists = key in self.keydir
        if exists:
            self.set(key, None)
        return exists

    def set(self, key, value):
        if self.length > SEGMENT_BYTES:
            self.active += 1
            self.length = 0

        text = json.dumps([key, value]).encode()
        record = b"%08x %s\n" % (zlib.crc32(text), text)
        with open(f"{self.active}.log", "ab") as segment:
            segment.write(record)
        sync(f"{self.active}.log")
        sync(".")

        self.apply(record)
        if self.garbage > GARBAGE_LIMIT:
            self.compact()

    def compact(self):
        old = segments()
        with open("merged", "wb") as merged:
            merged.writelines(map(self.read, self.keydir))
        sync("merged")
        self.active += 1
        os.rename("merged", f"{self.active}.log")
        sync(".")

        # The oldest segment goes first, so that no value outlives its tombstone.
        for number in old:
            os.remove(f"{number}.log")
            sync(".")

        self.keydir = {}
        self.garbage = 0
        self.replay()
