package store

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// RequestTimeout bounds a request that reads and commits documents, with its retries.
const RequestTimeout = 20 * time.Second

// Reader reads accounts in their home regions.
type Reader interface {
	Read(ctx context.Context, ids ...string) ([]Account, error)
}

// Editor also replaces them.
type Editor interface {
	Reader
	Write(id string, previous Account, document any) Change
	Commit(ctx context.Context, changes ...Change) error
}

// scheduled is a document with background work.
type scheduled interface {
	// Due returns when the next work is due, or the zero time.
	Due(updated time.Time) time.Time
}

// flagged is a document that may wait for an operator.
type flagged interface {
	// Flag returns a negative DueMS, or 0.
	Flag() int64
}

// The flags are negative values of DueMS.
const (
	FlagAbandoned = -1
	FlagOpenCase  = -2
)

// Decode returns the zero value for a document that does not exist.
func Decode[T any](a Account) (document T, err error) {
	if a.Version > 0 {
		if err = json.Unmarshal([]byte(a.Data), &document); err != nil {
			err = fmt.Errorf("a stored document is damaged; run lockstep drift run: %w", err)
		}
	}
	return document, err
}

// Load reads a document from its home region.
func Load[T any](ctx context.Context, s Reader, id string) (document T, a Account, err error) {
	accounts, err := s.Read(ctx, id)
	if err != nil {
		return document, a, err
	}
	document, err = Decode[T](accounts[0])
	return document, accounts[0], err
}

// Write returns the change that replaces the version in previous.
func (s *Store) Write(id string, previous Account, document any) Change {
	now := s.Now()
	r := &Record{Version: previous.Version + 1, Data: string(Encode(document)), CreatedMS: previous.CreatedMS, UpdatedMS: now.UnixMilli()}
	if previous.Version == 0 {
		r.CreatedMS = r.UpdatedMS
	}
	if d, ok := document.(flagged); ok {
		r.DueMS = d.Flag()
	}
	if d, ok := document.(scheduled); ok && !d.Due(now).IsZero() {
		r.DueMS = d.Due(now).UnixMilli()
	}
	return Change{Account: id, Write: r}
}

// Retry repeats f while its commit conflicts with another one.
func Retry(ctx context.Context, f func() error) error {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		err := f()
		if !errors.Is(err, ErrConflict) {
			return err
		}
		if !delay.Wait(ctx, pause+rand.N(pause)) {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
	}
}

// Update applies edit to a document, which is the zero T if it does not exist. edit can run several times.
func Update[T any](ctx context.Context, s Editor, id string, edit func(*T) error) (*T, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	var document T
	return &document, Retry(ctx, func() (err error) {
		var a Account
		if document, a, err = Load[T](ctx, s, id); err != nil {
			return err
		}
		before := Encode(&document)
		if err := edit(&document); err != nil || bytes.Equal(before, Encode(&document)) {
			return err
		}
		return s.Commit(ctx, s.Write(id, a, &document))
	})
}

// Encode marshals a document or one of this package's types. Their only floats come from JSON, so it cannot fail.
func Encode(v any) []byte {
	raw, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return raw
}

// FlagIf returns a flag, or 0.
func FlagIf(condition bool, flag int64) int64 {
	if condition {
		return flag
	}
	return 0
}
