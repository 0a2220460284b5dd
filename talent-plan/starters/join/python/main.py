"""Joins two tables. Run `lesson` to see what it does not do yet."""
import sys
from pathlib import Path


def join(left, left_columns, right, right_columns):
    """Returns the sum of the left table's first column over all matching pairs of rows. The tables are CSV texts."""
    raise NotImplementedError("join")


def columns(text):
    return [int(column) for column in text.split(",")]


if __name__ == "__main__":
    match sys.argv[1:]:
        case [left, left_columns, right, right_columns]:
            print(join(Path(left).read_text(), columns(left_columns), Path(right).read_text(), columns(right_columns)))
        case _:
            sys.exit("usage: LEFT COLUMNS RIGHT COLUMNS")
