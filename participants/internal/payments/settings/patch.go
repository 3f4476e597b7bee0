package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// Patch is a JSON merge patch (RFC 7396).
type Patch map[string]any

// ParsePatch decodes a patch of a T. It refuses a field that T lacks, even if the patch only removes it.
func ParsePatch[T any](text string) (Patch, error) {
	if _, err := jsonapi.Decode[T](strings.NewReader(text)); err != nil {
		return nil, err
	}
	patch, err := decodeObject(text)
	if err != nil || patch == nil {
		return nil, problem.Invalid("", "a patch must be a JSON object")
	}
	return patch, nil
}

func decodeObject(text string) (object map[string]any, _ error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	err := decoder.Decode(&object)
	return object, err
}

// merge changes target, which may be nil.
func merge(target, patch map[string]any) map[string]any {
	if target == nil {
		target = map[string]any{}
	}
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(target, name)
		case map[string]any:
			old, _ := target[name].(map[string]any)
			target[name] = merge(old, value)
		default:
			target[name] = value
		}
	}
	return target
}

// checkRemovals refuses a null whose name differs from a stored field only in letter case, because it would remove nothing.
func checkRemovals(stored, patch map[string]any) error {
	for field, old := range stored {
		for name, value := range patch {
			if _, exists := stored[name]; value == nil && !exists && strings.EqualFold(name, field) {
				return problem.Invalid(name, "to remove the field, write %s", field)
			}
		}
		oldObject, _ := old.(map[string]any)
		nested, _ := patch[field].(map[string]any)
		if err := checkRemovals(oldObject, nested); err != nil {
			return err
		}
	}
	return nil
}

// patch returns missing if the document does not exist.
func (c *cache[T]) patch(ctx context.Context, s *store.Store, id string, p Patch, edit Edit[T], missing error) (T, error) {
	return c.replace(ctx, s, id, edit, func(current store.Account) (none T, _ error) {
		if current.Version == 0 {
			return none, missing
		}
		stored, err := decodeObject(current.Data)
		if err != nil {
			return none, fmt.Errorf("decode version %d of %s: %w", current.Version, id, err)
		}
		delete(stored, "version")
		if err := checkRemovals(stored, p); err != nil {
			return none, err
		}
		return c.parse(string(store.Encode(merge(stored, p))))
	})
}

// Patch changes the stored settings.
func (s *Source) Patch(ctx context.Context, p Patch, edit Edit[*Settings]) (*Settings, error) {
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	return s.settings.patch(ctx, s.store, store.SettingsAccount, p, edit, problem.NotFound("document", "settings"))
}

// PatchMerchant is Patch for a merchant.
func (s *Source) PatchMerchant(ctx context.Context, id string, p Patch, edit Edit[*Merchant]) (*Merchant, error) {
	return s.merchants.patch(ctx, s.store, store.MerchantAccount(id), p, edit, problem.NotFound("merchant", id))
}

// pricePath matches the parts of a fee or cost whose null would read as zero.
var pricePath = regexp.MustCompile(`(?i)^(fee|method_fees\.\w+)$|^(fee|method_fees\.\w+|channels\..+\.cost)\.(basis_points|fixed\.\w+)$`)

// RefuseNullPrices checks a whole document. In a patch, null removes a field.
func RefuseNullPrices(text string) error {
	values, err := flatten(text)
	for _, path := range slices.Sorted(maps.Keys(values)) {
		if values[path] == nil && pricePath.MatchString(path) {
			return problem.Invalid(path, "it must not be null; for no fee, write 0 or omit it")
		}
	}
	return err
}
