package adminclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// Single calls one coordinator. It needs no regions file.
type Single struct {
	HTTP *http.Client
	// Base is the scheme and the address.
	Base  string
	Token string
}

// Do sends body as JSON, unless it is nil, and decodes the response. A refusal is an *admin.Error, and a failed connection a *url.Error.
func (c Single) Do(ctx context.Context, method, path string, query url.Values, body, out any) (err error) {
	var raw []byte
	if body != nil {
		if raw, err = json.Marshal(body); err != nil {
			return err
		}
	}
	raw, err = Send(ctx, c.HTTP, c.Token, method, c.Base+path+"?"+query.Encode(), raw, MaxScanBytes)
	if err != nil {
		return Refusal(err)
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return fmt.Errorf("the answer of %s%s cannot be read: %w", c.Base, path, err)
	}
	return nil
}

// Refusal returns the *admin.Error in a response's body, or else err.
func Refusal(err error) error {
	refusal := &admin.Error{}
	if status, ok := errors.AsType[*StatusError](err); !ok || json.Unmarshal(status.Body, refusal) != nil || refusal.Text == "" {
		return err
	}
	refusal.Text = text.Escape(refusal.Text)
	return refusal
}
