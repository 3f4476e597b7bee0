package settings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// Edit describes a change of a document.
type Edit[T any] struct {
	By string
	// Admit checks the result before it is stored, and can run several times.
	Admit func(context.Context, T) error
}

// put stores a validated document as the next version.
func (c *cache[T]) put(ctx context.Context, s *store.Store, id string, value T, edit Edit[T]) (T, error) {
	expected, reason := *value.version(), *value.reason()
	return c.replace(ctx, s, id, edit, func(store.Account) (T, error) {
		*value.version() = expected
		*value.reason() = reason
		return value, nil
	})
}

// replace stores what next makes of the stored document. It starts over if another request commits first, so no update is lost.
// A result with a version replaces only that version.
func (c *cache[T]) replace(ctx context.Context, s *store.Store, id string, edit Edit[T], next func(store.Account) (T, error)) (value T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	err := store.Retry(ctx, func() error {
		accounts, err := s.Read(ctx, id)
		if err != nil {
			return err
		}
		current := accounts[0]
		if value, err = next(current); err != nil {
			return err
		}
		if expected := *value.version(); expected != 0 && expected != current.Version {
			return problem.Conflict("version_changed", "version", "the current version is %d, not %d; read it again, or omit version to replace it", current.Version, expected)
		}
		author := accounting.Author{By: edit.By, Reason: strings.TrimSpace(*value.reason())}
		if err := problem.CheckText("reason", author.Reason, 0, trail.MaxReason); err != nil {
			return err
		}
		*value.reason() = ""
		if err := edit.Admit(ctx, value); err != nil {
			return err
		}
		return commitVersion(ctx, s, id, current, value, author)
	})
	if err == nil {
		c.keep(id, value, s.Now())
	}
	return value, err
}

// commitVersion sets the value's version. It writes nothing if no field differs.
func commitVersion[T editable](ctx context.Context, s *store.Store, id string, current store.Account, value T, author accounting.Author) error {
	*value.version() = current.Version
	record, err := difference(current, string(store.Encode(value)))
	switch isUnchanged := len(record.New) == 0; {
	case err != nil:
		return fmt.Errorf("compare with version %d of %s: %w", current.Version, id, err)
	case current.Pending > 0: // An earlier request may still replace it.
		return store.ErrConflict
	case isUnchanged:
		return nil
	}
	*value.version() = current.Version + 1
	if n := s.Size(s.Write(id, current, value)); n > store.MaxBytes {
		return problem.Invalid("", "the document takes %d bytes when it is stored; the limit is %d", n, store.MaxBytes)
	}
	if err := keepPast(ctx, s, id, current); err != nil {
		return err
	}
	kind, _, tag := store.Split(id)
	record.Type = kind + ".changed"
	record.Author = author
	record.At = s.Clock()
	record.Old["version"] = current.Version
	record.New["version"] = current.Version + 1
	if kind == store.KindMerchant {
		record.Merchant = tag
	}
	changes := trail.With(s, s.Write(id, current, value), record)
	if s.Size(changes...) > store.MaxBytes {
		return trail.Around(ctx, s, tag, record, func() error { return s.Commit(ctx, changes[0]) })
	}
	return s.Commit(ctx, changes...)
}

// maxDifference bounds the values in a record, in bytes. The two versions have the rest.
const maxDifference = 8 << 10

// difference returns a record with the changed values by path.
func difference(current store.Account, next string) (accounting.Action, error) {
	record := accounting.Action{Old: accounting.Values{}, New: accounting.Values{}}
	before, beforeErr := flatten(cmp.Or(current.Data, "{}"))
	after, afterErr := flatten(next)
	both := maps.Clone(before)
	maps.Copy(both, after)
	room := maxDifference
	for _, path := range slices.Sorted(maps.Keys(both)) {
		was, is := string(store.Encode(before[path])), string(store.Encode(after[path]))
		_, existed := before[path]
		_, exists := after[path]
		switch size := 2*len(path) + len(was) + len(is); {
		case existed == exists && (was == is || isEmptyList(was) && isEmptyList(is)):
		case size > room:
			record.New["truncated"] = true
		default:
			room -= size
			record.Old[path] = withoutQuery(path, before[path])
			record.New[path] = withoutQuery(path, after[path])
		}
	}
	return record, cmp.Or(beforeErr, afterErr)
}

// withoutQuery hides the part of a URL that may have a token. The audit trail is never deleted, and the daily report shows it.
func withoutQuery(path string, value any) any {
	text, isText := value.(string)
	if address, _, hasQuery := strings.Cut(text, "?"); isText && hasQuery && strings.HasSuffix(path, "url") {
		return address + "?…"
	}
	return value
}

func isEmptyList(encoded string) bool { return encoded == "null" || encoded == "[]" }

// flatten returns a JSON object's values by paths such as fee.basis_points.
func flatten(text string) (accounting.Values, error) {
	values := accounting.Values{}
	var add func(prefix string, object map[string]any)
	add = func(prefix string, object map[string]any) {
		for name, value := range object {
			if nested, isObject := value.(map[string]any); isObject {
				add(prefix+name+".", nested)
			} else {
				values[prefix+name] = value
			}
		}
	}
	object, err := decodeObject(text)
	add("", object)
	return values, err
}
