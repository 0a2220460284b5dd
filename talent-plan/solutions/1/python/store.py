"""Milestone 1: a store in memory."""


class Store:
    def __init__(self):
        self.values = {}

    def get(self, key):
        """Returns the value, or None if the key is missing."""
        return self.values.get(key)

    def set(self, key, value):
        self.values[key] = value

    def remove(self, key):
        """Removes the key. Returns whether it existed."""
        return self.values.pop(key, None) is not None
