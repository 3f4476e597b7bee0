package store

import "time"

// Now returns the current time.
func (s *Store) Now() time.Time { return s.Time() }

// Clock returns the current time as documents store it.
func (s *Store) Clock() time.Time { return s.Time().UTC().Truncate(time.Millisecond) }
