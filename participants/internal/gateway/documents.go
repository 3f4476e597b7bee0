package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
)

// scheduled is a document with background work.
type scheduled interface {
	// due returns when the next work is due, or the zero time.
	due(updated time.Time) time.Time
}

// flagged is a document that may wait for an operator.
type flagged interface {
	// flag returns a negative DueMS, or 0.
	flag() int64
}

// The flags.
const (
	flagAbandoned = -1
	flagOpenCase  = -2
)

// decode returns the zero value for a document that does not exist.
func decode[T any](a store.Account) (document T, err error) {
	if a.Version > 0 {
		if err = json.Unmarshal([]byte(a.Data), &document); err != nil {
			err = fmt.Errorf("a stored document is damaged; run lockstep drift run: %w", err)
		}
	}
	return document, err
}

// load reads a document from its home region.
func load[T any](ctx context.Context, s *Service, id string) (document T, a store.Account, err error) {
	accounts, err := s.store.Read(ctx, id)
	if err != nil {
		return document, a, err
	}
	document, err = decode[T](accounts[0])
	return document, accounts[0], err
}

// write returns the change that replaces the version in previous.
func (s *Service) write(id string, previous store.Account, document any) store.Change {
	now := s.now()
	r := &store.Record{Version: previous.Version + 1, Data: string(encode(document)), CreatedMS: previous.CreatedMS, UpdatedMS: now.UnixMilli()}
	if previous.Version == 0 {
		r.CreatedMS = r.UpdatedMS
	}
	if d, ok := document.(flagged); ok {
		r.DueMS = d.flag()
	}
	if d, ok := document.(scheduled); ok && !d.due(now).IsZero() {
		r.DueMS = d.due(now).UnixMilli()
	}
	return store.Change{Account: id, Write: r}
}

// retry repeats f while its commit conflicts with another one.
func retry(ctx context.Context, f func() error) error {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		err := f()
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
		select {
		case <-time.After(pause + rand.N(pause)):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
		}
	}
}

// updatePayment applies edit to the current payment, and commits the result together with the posting that edit returns.
// edit can run several times. If it changes nothing, nothing is written. changed is true only if this call's commit succeeded.
func (s *Service) updatePayment(ctx context.Context, id string, edit func(*payment) (books.Counters, error)) (p *payment, changed bool, err error) {
	err = retry(ctx, func() error {
		accounts, err := s.store.Read(ctx, paymentAccount(id))
		if err != nil {
			return err
		}
		p, changed, err = s.editPayment(ctx, id, accounts[0], edit)
		return err
	})
	return p, changed, err
}

// editPayment is one try of updatePayment, on a given version.
func (s *Service) editPayment(ctx context.Context, id string, a store.Account, edit func(*payment) (books.Counters, error)) (*payment, bool, error) {
	p, err := decode[*payment](a)
	if err != nil || p == nil {
		return nil, false, cmp.Or(err, notFound("payment", id))
	}
	before, notices := p.stake(), len(p.Notices)
	posting, err := edit(p)
	if err == nil && len(p.Notices) > notices {
		err = s.skipNoticesWithoutURL(ctx, p)
	}
	changes := []store.Change{s.write(paymentAccount(id), a, p)}
	if err != nil || changes[0].Write.Data == a.Data {
		return p, false, err
	}
	if posting != nil {
		changes = append(changes, store.Change{Account: bookAccount(p.Merchant), Add: posting})
	}
	if err := s.commitPayment(ctx, before, p, changes); err != nil {
		return p, false, err
	}
	p.written = *changes[0].Write
	return p, true, nil
}

// update applies edit to a document, which is the zero T if it does not exist. edit can run several times.
func update[T any](ctx context.Context, s *Service, id string, edit func(*T) error) (*T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var document T
	return &document, retry(ctx, func() (err error) {
		var a store.Account
		if document, a, err = load[T](ctx, s, id); err != nil {
			return err
		}
		before := encode(&document)
		if err := edit(&document); err != nil || bytes.Equal(before, encode(&document)) {
			return err
		}
		return s.store.Commit(ctx, s.write(id, a, &document))
	})
}

// encode marshals this package's types. Their only floats come from JSON, so it cannot fail.
func encode(v any) []byte {
	raw, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return raw
}
