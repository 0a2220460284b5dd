"""Your merge sort. Run `lesson` to see what it does not do yet."""


def merge(left, right):
    """Returns the numbers of two sorted sequences, sorted."""
    raise NotImplementedError("merge")


def merge_sort(numbers, threads):
    """Returns the numbers, sorted by up to `threads` processes."""
    raise NotImplementedError("merge_sort")
