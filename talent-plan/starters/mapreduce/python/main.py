"""Finds the ten most frequent URLs. Run `lesson` to see what it does not do yet."""
import sys
from pathlib import Path


def map_task(text, partitions):
    """Counts the lines of the text. Returns one list of (url, count) for each partition."""
    raise NotImplementedError("map_task")


def reduce_task(pairs):
    """Adds up the counts of each URL. Returns the ten most frequent URLs as (url, count)."""
    raise NotImplementedError("reduce_task")


def top(paths, workers):
    """Returns the ten most frequent URLs of all files as (url, count)."""
    raise NotImplementedError("top")


def show(pairs, prefix=""):
    for url, count in pairs:
        print(f"{prefix}{url} {count}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["map", partitions, path]:
            for partition, pairs in enumerate(map_task(Path(path).read_text(), int(partitions))):
                show(pairs, f"{partition} ")
        case ["reduce", path]:
            lines = map(str.split, Path(path).read_text().splitlines())
            show(reduce_task([(url, int(count)) for url, count in lines]))
        case ["top", workers, *paths]:
            show(top(paths, int(workers)))
        case _:
            sys.exit("usage: map PARTITIONS FILE | reduce FILE | top WORKERS FILE...")
