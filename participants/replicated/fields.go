package replicated

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/bits"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// This file keeps the values of a new field while some processes do not know it yet. Decoding would silently drop them.
//  1. A state from another region is not accepted while this program would drop a value of it.
//  2. A local state is not replaced by one from a program that would have dropped a value of it.
//  3. A local record keeps the values that another process has written to it.
//  4. A local state is not replaced by one whose region has ignored a field of the same postings.

var errUnknownField = errors.New("run the same version of the participant in every region")

// fields describes a type's JSON: the members of an object by their lower-case names, or anyMember for a map or an array.
// It is nil for a value without members and for one with its own encoding.
type fields map[string]fields

// anyMember cannot be the name of a field.
const anyMember = ","

func fieldsOf(t reflect.Type, outer ...reflect.Type) fields {
	if slices.Contains(outer, t) || slices.ContainsFunc(customEncodings, reflect.PointerTo(t).Implements) {
		return nil
	}
	outer = append(outer, t)
	switch t.Kind() {
	case reflect.Pointer:
		return fieldsOf(t.Elem(), outer...)
	case reflect.Map, reflect.Slice, reflect.Array:
		return fields{anyMember: fieldsOf(t.Elem(), outer...)}
	case reflect.Struct:
		found, own := fields{}, fields{}
		for field := range t.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			inner := fieldsOf(field.Type, outer...)
			if _, collection := inner[anyMember]; field.Anonymous && name == "" && inner != nil && !collection {
				maps.Copy(found, inner)
			} else {
				own[strings.ToLower(cmp.Or(name, field.Name))] = inner
			}
		}
		maps.Copy(found, own)
		return found
	}
	return nil
}

// eachUnknown visits the members of a decoded value that f lacks, unless they are empty.
func (f fields) eachUnknown(value any, path []string, visit func(path []string, value any)) {
	if f == nil {
		return
	}
	switch value := value.(type) {
	case []any:
		for i, element := range value {
			f[anyMember].eachUnknown(element, append(path, strconv.Itoa(i)), visit)
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			inner, known := f[anyMember]
			if !known {
				inner, known = f[strings.ToLower(name)]
			}
			if known {
				inner.eachUnknown(value[name], append(path, name), visit)
			} else if !isEmpty(value[name]) {
				visit(append(path, name), value[name])
			}
		}
	}
}

func isEmpty(value any) bool {
	const zeroTime = "0001-01-01T00:00:00Z"
	switch value := value.(type) {
	case []any:
		return !slices.ContainsFunc(value, func(element any) bool { return !isEmpty(element) })
	case map[string]any:
		return isEmpty(slices.Collect(maps.Values(value)))
	}
	return value == nil || value == false || value == "" || value == zeroTime || value == json.Number("0")
}

// decodeAny keeps numbers exact.
func decodeAny(text string) (value any, err error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		return nil, fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
	}
	return value, nil
}

// unknownIn names a field that has a value in one of some texts and that f lacks, or returns "".
func (f fields) unknownIn(texts ...string) (name string, _ error) {
	for _, text := range texts {
		value, err := decodeAny(text)
		if err != nil {
			return "", err
		}
		f.eachUnknown(value, nil, func(path []string, _ any) { name = cmp.Or(name, strings.Join(path, ".")) })
	}
	return name, nil
}

// requireKnownFields applies rule 1.
func (s *store) requireKnownFields(id string, states ...string) error {
	name, err := s.fields.unknownIn(states...)
	if name != "" {
		return fmt.Errorf("account %q has the field %.80q, which the receiving region's program does not know; %w", id, name, errUnknownField)
	}
	return err
}

// requireFieldsIn applies rule 2 to a normalized account. source is nil if an older release has sent the state.
func (a *account) requireFieldsIn(source fields) error {
	name, err := source.unknownIn(a.Opening, a.Settled)
	if name != "" {
		return fmt.Errorf("account %q has the field %.80q, which the sending region's program does not know; %w", a.id, name, errUnknownField)
	}
	return err
}

// payloadFields counts the values in each top-level field of an account's posted payloads. It returns nil if there are too many to read.
func (a *account) payloadFields(ctx context.Context) (map[string]int, error) {
	const maxPostings = 10_000
	if a.Postings-a.Folds > maxPostings {
		return nil, nil
	}
	counts := map[string]int{}
	var invalid error
	err := a.eachEntry(ctx, posted, func(e entry) {
		value, err := decodeAny(e.Payload)
		invalid = cmp.Or(invalid, err)
		fields{}.eachUnknown(value, nil, func(path []string, _ any) { counts[path[0]]++ })
	})
	return counts, errors.Join(err, invalid)
}

// requirePayloadFieldsIn applies rule 4. counts are the source's payloadFields.
func (a *account) requirePayloadFieldsIn(ctx context.Context, source record, counts map[string]int) error {
	if counts == nil || a.Posted != source.Posted || a.Folded != source.Folded || a.Settled == source.Settled {
		return nil
	}
	own, err := a.payloadFields(ctx)
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if own[name] > counts[name] {
			return fmt.Errorf("account %q has applied the payload field %.80q, which the sending region ignored; %w, and see docs/replicated-accounts.md#add-a-field", a.id, name, errUnknownField)
		}
	}
	return err
}

// withUnknownFields applies rule 3, and returns the record to store.
func (a *account) withUnknownFields() (record, error) {
	r, f := a.record, a.store.fields
	if a.isNew || a.Closed || a.stored.Current == a.storedRow && a.stored.Opening == r.Opening {
		return r, nil
	}
	err := errors.Join(f.keepUnknown(a.stored.Opening, &r.Opening), f.keepUnknown(a.stored.Settled, &r.Settled), f.keepUnknown(a.stored.Current, &r.Current))
	return r, err
}

// keepUnknown copies the unknown members of a stored state into its successor, where their object still exists outside an array.
func (f fields) keepUnknown(stored string, next *string) error {
	from, fromErr := decodeAny(stored)
	into, intoErr := decodeAny(*next)
	if err := errors.Join(fromErr, intoErr); err != nil {
		return err
	}
	kept := false
	f.eachUnknown(from, nil, func(path []string, value any) {
		object, _ := into.(map[string]any)
		for _, name := range path[:len(path)-1] {
			object, _ = object[name].(map[string]any)
		}
		if object != nil {
			object[path[len(path)-1]] = value
			kept = true
		}
	})
	if kept {
		*next = mustEncode(into)
	}
	return nil
}

// CheckPayload implements wholebatch.Runner. Without Table.StrictPayloads it only warns, about a sample.
// A cancel undoes the stored payload, so its own does not matter.
func (s *store) CheckPayload(branch, op string, payload []byte) error {
	const sampleEvery = 1 << 12
	if op == barrier.OpCancel {
		return nil
	}
	n := s.payloads.Add(1)
	if len(payload) == 0 || !s.strictPayloads && bits.OnesCount64(n) != 1 && n%sampleEvery != 0 {
		return nil
	}
	i := slices.IndexFunc(s.handlers, func(h namedHandler) bool { return h.name == branch })
	if i < 0 || !json.Valid(payload) { // The call itself reports these.
		return nil
	}
	if plans.Has(payload) { // Its other fields were the plan's input.
		return nil
	}
	name, err := s.handlers[i].fields.unknownIn(string(payload))
	if name == "" {
		return err
	}
	if s.strictTries && op == barrier.OpTry {
		return fmt.Errorf("%w: branch %q does not know the payload's field %.80q", barrier.ErrInvalid, branch, name)
	}
	if s.strictPayloads {
		return fmt.Errorf("%w: branch %q does not know the payload's field %.80q; %w", barrier.ErrOngoing, branch, name, errUnknownField)
	}
	slog.Warn("a payload's field is ignored; if another region's program uses it, the regions diverge. Set Table.StrictPayloads to make such calls wait", "branch", branch, "field", name)
	return nil
}
