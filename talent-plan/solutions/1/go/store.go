// Milestone 1: a store in memory. The functions return errors, because they can fail from milestone 2 on.

package main

type Store struct {
	values map[string]string
}

func OpenStore() (*Store, error) {
	return &Store{values: map[string]string{}}, nil
}

func (s *Store) Get(key string) (value string, found bool) {
	value, found = s.values[key]
	return value, found
}

func (s *Store) Set(key, value string) error {
	s.values[key] = value
	return nil
}

// Remove removes the key, and reports whether it existed.
func (s *Store) Remove(key string) (bool, error) {
	_, found := s.values[key]
	delete(s.values, key)
	return found, nil
}
