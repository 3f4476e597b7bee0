// Package definitions copies a replicated participant's account definitions to a database that lacks them.
package definitions

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// Call makes a request to a participant. A status other than 200 is a *protocol.StatusError.
type Call func(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error)

// ErrSource means that the failure was at the source.
var ErrSource = errors.New("the source did not list its accounts")

// Copy copies all definitions between two endpoints, and returns their number. It is safe to repeat.
func Copy(ctx context.Context, call Call, from, to string) (count int, _ error) {
	for after := ""; ; {
		var page struct{ Next string }
		raw, err := call(ctx, http.MethodGet, from, protocol.AllDefinitions+"?after="+url.QueryEscape(after), nil)
		if adminclient.HasStatus(err, http.StatusNotFound) {
			return count, nil
		}
		if err == nil {
			err = json.Unmarshal(raw, &page)
		}
		if err != nil {
			return count, fmt.Errorf("%w: %w", ErrSource, err)
		}
		if page.Next == "" {
			return count, nil
		}
		var result struct {
			Delivered []json.RawMessage
			Failed    map[string]string
		}
		if raw, err = call(ctx, http.MethodPost, to, protocol.Definitions, raw); err == nil {
			err = json.Unmarshal(raw, &result)
		}
		if err != nil {
			return count, err
		}
		if failed := slices.Sorted(maps.Keys(result.Failed)); len(failed) > 0 {
			return count, fmt.Errorf("account %q: %s", failed[0], result.Failed[failed[0]])
		}
		after, count = page.Next, count+len(result.Delivered)
	}
}
