package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// This file adapts the author's typed functions to JSON text, which the rest of the package stores and compares.

type table interface {
	// read returns "" if the row is missing.
	read(ctx context.Context, tx *sql.Tx, id string) (string, error)
	write(ctx context.Context, tx *sql.Tx, id, state string, exists bool) error
	// normalize re-encodes states, so that those stored before the author added a field remain comparable.
	normalize(states ...*string) error
}

type handler interface {
	accountOf(payload []byte) string
	check(state, payload string) error
	run(state, payload string, ops ...string) (string, error)
}

type namedHandler struct {
	name string
	handler
}

func encode(v any) (string, error) {
	raw, err := json.Marshal(v)
	return string(raw), err
}

func decode[T any](text string) (T, error) {
	var v T
	err := json.Unmarshal([]byte(text), &v)
	return v, err
}

// checkFields rejects a struct whose fields JSON would silently drop.
func checkFields[S any]() error {
	t := reflect.TypeFor[S]()
	if t.Kind() != reflect.Struct || t.Implements(reflect.TypeFor[json.Marshaler]()) {
		return nil
	}
	for _, f := range reflect.VisibleFields(t) {
		if !f.Anonymous && (!f.IsExported() || f.Tag.Get("json") == "-") {
			return fmt.Errorf("field %s of %s is not encoded as JSON, so it cannot be replicated", f.Name, t)
		}
	}
	return nil
}

func (t Table[S]) read(ctx context.Context, tx *sql.Tx, id string) (string, error) {
	state, err := t.Read(ctx, tx, id)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read account %q: %w", id, err)
	}
	return encode(state)
}

func (t Table[S]) write(ctx context.Context, tx *sql.Tx, id, text string, exists bool) error {
	write := t.Insert
	if exists {
		write = t.Update
	}
	state, err := decode[S](text)
	if err == nil {
		err = write(ctx, tx, id, state)
	}
	if err != nil {
		return fmt.Errorf("write account %q: %w", id, err)
	}
	return nil
}

func (Table[S]) normalize(states ...*string) error {
	for _, text := range states {
		state, err := decode[S](*text)
		if err != nil {
			return fmt.Errorf("decode a stored account state: %w", err)
		}
		if *text, err = encode(state); err != nil {
			return err
		}
	}
	return nil
}

func (b Branch[S, P]) effect(payload P) (branch.Held, error) {
	effect := b.Effect(payload)
	err := barrier.CheckID("account", effect.Account, maxAccountBytes)
	switch {
	case err != nil:
	case effect.Amount < 0:
		err = fmt.Errorf("%w: amount %d is negative", barrier.ErrInvalid, effect.Amount)
	case effect.Debit && (b.Check == nil || b.Try == nil):
		err = fmt.Errorf("%w: a branch that debits requires Check and Try", barrier.ErrInvalid)
	case effect.Currency != "":
		err = barrier.CheckID("currency", effect.Currency, maxNameBytes)
	}
	return effect, err
}

func (b Branch[S, P]) accountOf(raw []byte) (id string) {
	// The executor holds its lock here, so a panic must not escape. The call runs Effect again and reports the failure.
	defer func() {
		if recover() != nil {
			id = ""
		}
	}()
	payload, err := branch.Decode[P](raw, false)
	if err != nil {
		return ""
	}
	return b.Effect(payload).Account
}

func (Branch[S, P]) arguments(state, payload string) (S, P, error) {
	s, stateErr := decode[S](state)
	p, payloadErr := decode[P](payload)
	return s, p, errors.Join(stateErr, payloadErr)
}

func (b Branch[S, P]) check(state, payload string) error {
	s, p, err := b.arguments(state, payload)
	if err != nil || b.Check == nil {
		return err
	}
	if err := b.Check(s, p); err != nil {
		return fmt.Errorf("%w: %w", barrier.ErrRefused, err)
	}
	return nil
}

func (b Branch[S, P]) run(state, payload string, ops ...string) (string, error) {
	s, p, err := b.arguments(state, payload)
	if err != nil {
		return "", err
	}
	functions := map[string]func(*S, P){barrier.OpTry: b.Try, barrier.OpConfirm: b.Confirm, barrier.OpCancel: b.Cancel}
	for _, op := range ops {
		if f := functions[op]; f != nil {
			f(&s, p)
		}
	}
	return encode(s)
}
