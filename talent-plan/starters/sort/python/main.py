"""Sorts files of 64-bit integers. Write your code in sort.py."""
import sys
from array import array
from pathlib import Path

from sort import merge, merge_sort


def read(path):
    return array("q", Path(path).read_bytes())


def write(path, numbers):
    Path(path).write_bytes(array("q", numbers))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["merge", left, right, output]:
            write(output, merge(read(left), read(right)))
        case ["sort", threads, source, output]:
            write(output, merge_sort(read(source), int(threads)))
        case ["standard", source, output]:
            write(output, sorted(read(source)))
        case _:
            sys.exit("usage: merge LEFT RIGHT OUTPUT | sort THREADS INPUT OUTPUT | standard INPUT OUTPUT")
