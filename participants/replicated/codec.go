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
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file adapts the author's typed functions to JSON text, which the rest of the package stores and compares.

type table interface {
	// readAll leaves out missing rows.
	readAll(ctx context.Context, tx *sql.Tx, cache values, ids []string) (map[string]string, error)
	announceRead(ctx context.Context, tx *sql.Tx, ids []string) error
	// writeAll returns the rejections of projection.Table.Write.
	writeAll(ctx context.Context, tx *sql.Tx, cache values, rows []rowChange) (map[string]error, error)
	// complete and opening are those of projection.Table.
	complete(cache values, id, row, recorded string) (string, error)
	opening(id, row string) (string, error)
	// normalize re-encodes states, so that those stored before the author added a field remain comparable.
	normalize(states ...*string) error
	erase(states ...*string) error
}

type handler interface {
	accountOf(payload []byte) string
	mayClose() bool
	closes(payload string) (bool, error)
	requiresGlobal() bool
	// describe returns the effect and the text of a decoded payload.
	describe(payload any) (branch.Held, string, error)
	// parse is describe for a payload as a call has it.
	parse(raw []byte) (branch.Held, string, error)
	check(state, payload string) error
	covers(held, repeat string) (bool, error)
	// rehearse runs Check, Try and Cancel.
	rehearse(cache values, state, payload string) (string, error)
	run(cache values, state, payload string, ops ...string) (string, error)
}

type namedHandler struct {
	name string
	handler
	// fields are those of the payload's type.
	fields fields
	// changes is nil if nothing is conserved.
	changes func(payload []byte) ([]protocol.Change, error)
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

func (t Table[S]) readAll(ctx context.Context, tx *sql.Tx, cache values, ids []string) (map[string]string, error) {
	states, err := t.readStates(ctx, tx, ids)
	if err != nil {
		return nil, err
	}
	rows := make(map[string]string, len(states))
	for id, state := range states {
		if rows[id], err = give(cache, &state); err != nil {
			return nil, fmt.Errorf("encode account %q: %w", id, err)
		}
	}
	return rows, nil
}

func (t Table[S]) readStates(ctx context.Context, tx *sql.Tx, ids []string) (map[string]S, error) {
	if t.ReadAll != nil && len(ids) > 0 {
		states, err := t.ReadAll(ctx, tx, ids)
		if err != nil {
			return nil, fmt.Errorf("read %d accounts, the first being %q: %w", len(ids), ids[0], err)
		}
		return states, nil
	}
	states := make(map[string]S, len(ids))
	for _, id := range ids {
		switch state, err := t.Read(ctx, tx, id); {
		case err == nil:
			states[id] = state
		case !errors.Is(err, sql.ErrNoRows):
			return nil, fmt.Errorf("read account %q: %w", id, err)
		}
	}
	return states, nil
}

func (t Table[S]) writeAll(ctx context.Context, tx *sql.Tx, cache values, texts []rowChange) (map[string]error, error) {
	if t.Projection != nil && len(texts) > 0 {
		return t.writeProjected(ctx, tx, cache, texts)
	}
	return nil, t.writeStates(ctx, tx, cache, texts)
}

func (t Table[S]) writeStates(ctx context.Context, tx *sql.Tx, cache values, texts []rowChange) error {
	rows := make([]Row[S], len(texts))
	for i, text := range texts {
		state, err := take[S](cache, text.State)
		if err != nil {
			return fmt.Errorf("decode account %q: %w", text.ID, err)
		}
		rows[i] = Row[S]{ID: text.ID, State: *state, New: text.Before == nil}
	}
	if t.WriteAll != nil && len(rows) > 0 {
		if err := t.WriteAll(ctx, tx, rows); err != nil {
			return fmt.Errorf("write %d accounts, the first being %q: %w", len(rows), rows[0].ID, err)
		}
		return nil
	}
	for _, row := range rows {
		write := t.Update
		if row.New {
			write = t.Insert
		}
		if err := write(ctx, tx, row.ID, row.State); err != nil {
			return fmt.Errorf("write account %q: %w", row.ID, err)
		}
	}
	return nil
}

func (Table[S]) normalize(states ...*string) error { return reencode[S](nil, states) }

func (t Table[S]) erase(states ...*string) error { return reencode(t.Erase, states) }

// reencode decodes and encodes states. change may be nil.
func reencode[S any](change func(*S), states []*string) error {
	for _, text := range states {
		state, err := decode[S](*text)
		if err != nil {
			return fmt.Errorf("decode a stored account state: %w", err)
		}
		if change != nil {
			change(&state)
		}
		if *text, err = encode(state); err != nil {
			return err
		}
	}
	return nil
}

func (b Branch[S, P]) mayClose() bool { return b.Closes || b.ClosesIf != nil }

func (b Branch[S, P]) closes(payload string) (bool, error) {
	if b.Closes || b.ClosesIf == nil {
		return b.Closes, nil
	}
	decoded, err := decode[P](payload)
	return err == nil && b.ClosesIf(decoded), err
}

func (b Branch[S, P]) requiresGlobal() bool { return b.RequireGlobal }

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

func (b Branch[S, P]) describe(decoded any) (branch.Held, string, error) {
	payload, _ := decoded.(P) // It is nil, and so the zero P, if P is an interface and the call has no payload.
	effect, err := b.effect(payload)
	if err != nil {
		return effect, "", err
	}
	text, err := encode(payload) // It is not cached: the functions must get what a replay decodes, which is nil for an omitted empty list.
	return effect, text, err
}

func (b Branch[S, P]) parse(raw []byte) (branch.Held, string, error) {
	payload, err := branch.Decode[P](raw, false)
	if err != nil {
		return branch.Held{}, "", fmt.Errorf("%w: payload: %w", barrier.ErrInvalid, err)
	}
	return b.describe(payload)
}

func (Branch[S, P]) arguments(cache values, state, payload string) (*S, *P, error) {
	s, stateErr := take[S](cache, state)
	p, payloadErr := take[P](cache, payload)
	return s, p, errors.Join(stateErr, payloadErr)
}

func (b Branch[S, P]) check(state, payload string) error {
	s, p, err := b.arguments(nil, state, payload)
	if err != nil {
		return err
	}
	return b.checkValues(*s, *p)
}

func (b Branch[S, P]) covers(held, repeat string) (bool, error) {
	if b.Covers == nil {
		return false, nil
	}
	first, firstErr := decode[P](held)
	second, secondErr := decode[P](repeat)
	if err := errors.Join(firstErr, secondErr); err != nil {
		return false, err
	}
	return b.Covers(first, second), nil
}

func (b Branch[S, P]) checkValues(state S, payload P) error {
	if b.Check == nil {
		return nil
	}
	if err := b.Check(state, payload); err != nil {
		return fmt.Errorf("%w: %w", barrier.ErrRefused, err)
	}
	return nil
}

func (b Branch[S, P]) rehearse(cache values, state, payload string) (string, error) {
	s, p, err := b.arguments(cache, state, payload)
	if err != nil {
		return "", err
	}
	if err := b.checkValues(*s, *p); err != nil {
		return "", err
	}
	b.apply(s, *p, barrier.OpTry, barrier.OpCancel)
	return give(cache, s)
}

func (b Branch[S, P]) run(cache values, state, payload string, ops ...string) (string, error) {
	s, p, err := b.arguments(cache, state, payload)
	if err != nil {
		return "", err
	}
	b.apply(s, *p, ops...)
	return give(cache, s)
}

func (b Branch[S, P]) apply(state *S, payload P, ops ...string) {
	for _, op := range ops {
		f := b.Cancel
		switch op {
		case barrier.OpTry:
			f = b.Try
		case barrier.OpConfirm:
			f = b.Confirm
		}
		if f != nil {
			f(state, payload)
		}
	}
}
