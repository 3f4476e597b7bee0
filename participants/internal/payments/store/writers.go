package store

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// This file lets one commit of this process at a time write a version of a document. A client that repeats a slow request would
// otherwise start transactions that can only abort, and slow the first one further. Safety rests on Branch.Check alone.

// longestWait covers a commit that has released its documents, but still waits for a branch in another region.
const longestWait = 5 * time.Second

type documentVersion struct {
	account string
	version int64
}

// runningCommit has its result once done is closed.
type runningCommit struct {
	done         chan struct{}
	hasSucceeded bool
}

// writers has the running commits by the versions that they write. The zero value is ready.
type writers struct {
	mu      sync.Mutex
	running map[documentVersion]*runningCommit
}

// inTurn runs commit after the others that write one of its versions. If one of those succeeds, it returns ErrConflict instead.
func (w *writers) inTurn(ctx context.Context, changes []Change, commit func() error) error {
	var versions []documentVersion
	for _, c := range changes {
		if c.Write != nil {
			versions = append(versions, documentVersion{c.Account, c.Write.Version})
		}
	}
	own := &runningCommit{done: make(chan struct{})}
	overdue := time.After(longestWait)
	for other := w.claim(versions, own); other != nil; other = w.claim(versions, own) {
		select {
		case <-other.done:
		case <-overdue:
			return commit()
		case <-ctx.Done():
			return fmt.Errorf("%w: another change of %s has no outcome yet: %w", ErrUnavailable, changes[0].Account, ctx.Err())
		}
		if other.hasSucceeded {
			return fmt.Errorf("%w: another request has written that version", ErrConflict)
		}
	}
	defer w.release(versions, own)
	err := commit()
	own.hasSucceeded = err == nil
	return err
}

// claim returns a commit that has one of the versions, or gives all of them to own and returns nil.
func (w *writers) claim(versions []documentVersion, own *runningCommit) *runningCommit {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range versions {
		if other := w.running[v]; other != nil {
			return other
		}
	}
	if w.running == nil {
		w.running = map[documentVersion]*runningCommit{}
	}
	for _, v := range versions {
		w.running[v] = own
	}
	return nil
}

func (w *writers) release(versions []documentVersion, own *runningCommit) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range versions {
		delete(w.running, v)
	}
	close(own.done)
}
