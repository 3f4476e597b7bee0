package replicated

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/format"
)

// This file encodes the rows of format 2, which repeat nothing.
//
// A record is four lines: "2" and its numbers, Opening, Settled and Current. Settled is empty if it equals Current, and "<" if it
// equals Opening. Current may be a reference; see reference.go. The text is not JSON, so an older release fails instead of misreading it.
//
// In an entry's payload, one control character stands for the account's id and one for the gid. JSON contains neither.

const (
	compactPrefix = "2 "
	sameAsOpening = "<"
	accountMark   = "\x01"
	gidMark       = "\x02"
)

// Compact makes the package write smaller rows, and marks the database so that older releases refuse it. It is safe to repeat.
// Other processes follow when they read such a row. Existing rows stay readable, and are converted when they next change.
//
// From then on, the JSON of an existing state must stay the same in every version of your program: give each new field the option
// omitzero, and remove, rename and reorder none.
func (a *Accounts[S]) Compact(ctx context.Context) error {
	s := a.store
	if err := s.marker().Raise(ctx, format.CompactReplicated); err != nil {
		return fmt.Errorf("replicated: %w", err)
	}
	s.compact.Store(true)
	return nil
}

// numbers lists the fields of the first line in their stored order.
func (r *record) numbers() [6]*int64 {
	return [...]*int64{&r.Posted, &r.Pending, &r.Postings, &r.RiskEpoch, &r.RiskUsed, &r.Revision}
}

// encodeRecord returns the stored text of a record. row is the state in the author's table, or "" if that is unknown.
func (s *store) encodeRecord(r record, row string) (string, error) {
	if !s.compact.Load() {
		return encode(r)
	}
	settled, current := r.Settled, r.Current
	switch settled {
	case r.Current:
		settled = ""
	case r.Opening:
		settled = sameAsOpening
	}
	if r.canReferTo(row) {
		current = referenceTo(row)
	}
	head := append(make([]byte, 0, 128), compactPrefix...)
	for _, n := range r.numbers() {
		head = strconv.AppendInt(head, *n, 10)
		head = append(head, ' ')
	}
	head = strconv.AppendBool(head, r.Unverified)
	if r.Folds != 0 || r.Closed {
		head = fmt.Appendf(head, " %d %d %t", r.Folded, r.Folds, r.Closed)
	}
	return string(head) + "\n" + r.Opening + "\n" + settled + "\n" + current, nil
}

// decodeRecord reads a text of either format whose checksum is correct. It does not resolve a reference.
func (s *store) decodeRecord(text string) (r record, err error) {
	body, compact := strings.CutPrefix(text, compactPrefix)
	if !compact {
		return decode[record](text)
	}
	s.compact.Store(true) // Its writer has marked the database.
	lines := strings.Split(body, "\n")
	head, numbers := strings.Split(lines[0], " "), r.numbers()
	if len(head) == len(numbers)+4 { // Format 3 may add three fields.
		var errs [3]error
		added := head[len(numbers)+1:]
		r.Folded, errs[0] = strconv.ParseInt(added[0], 10, 64)
		r.Folds, errs[1] = strconv.ParseInt(added[1], 10, 64)
		r.Closed, errs[2] = strconv.ParseBool(added[2])
		if err := errors.Join(errs[:]...); err != nil {
			return record{}, fmt.Errorf("decode a compact record: %w", err)
		}
		head = head[:len(numbers)+1]
	}
	if len(lines) != 4 || len(head) != len(numbers)+1 {
		return record{}, errors.New("a compact record has the wrong number of fields")
	}
	for i, n := range numbers {
		if *n, err = strconv.ParseInt(head[i], 10, 64); err != nil {
			return record{}, fmt.Errorf("decode a compact record: %w", err)
		}
	}
	if r.Unverified, err = strconv.ParseBool(head[len(numbers)]); err != nil {
		return record{}, fmt.Errorf("decode a compact record: %w", err)
	}
	r.Opening, r.Settled, r.Current = lines[1], lines[2], lines[3]
	switch r.Settled {
	case "":
		r.Settled = r.Current
	case sameAsOpening:
		r.Settled = r.Opening
	}
	return r, nil
}

// storedPayload returns the text for the column payload.
func (s *store) storedPayload(e entry) string {
	if !s.compact.Load() || strings.ContainsAny(e.Account+e.Gid, accountMark+gidMark) {
		return e.Payload
	}
	return strings.ReplaceAll(strings.ReplaceAll(e.Payload, `"`+e.Account+`"`, accountMark), `"`+e.Gid+`"`, gidMark)
}

// expandPayload reverses storedPayload. The entry's checksum covers the result.
func (e *entry) expandPayload() {
	if strings.ContainsAny(e.Payload, accountMark+gidMark) {
		e.Payload = strings.ReplaceAll(strings.ReplaceAll(e.Payload, gidMark, `"`+e.Gid+`"`), accountMark, `"`+e.Account+`"`)
	}
}
