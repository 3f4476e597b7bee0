//go:build servers

package upgradetest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
)

type object = map[string]any

// apiCall is a repeatable HTTP request and the response that it must eventually get.
type apiCall struct {
	method, path   string // the default method is POST
	body           object
	idempotencyKey string
	sign           func(r *http.Request, body []byte)

	status int
	want   object // fields that the response must have
}

// send repeats the call while the outcome is unknown or still processing. Any other unexpected response fails the test.
func (c apiCall) send(t *testing.T, base string) (got object) {
	t.Helper()
	var body []byte
	if c.body != nil {
		var err error
		body, err = json.Marshal(c.body)
		must(t, err)
	}
	eventually(t, func(context.Context) error {
		req, err := http.NewRequestWithContext(t.Context(), cmp.Or(c.method, http.MethodPost), base+c.path, bytes.NewReader(body))
		must(t, err)
		if c.idempotencyKey != "" {
			req.Header.Set("Idempotency-Key", c.idempotencyKey)
		}
		if c.sign != nil {
			c.sign(req, body)
		}
		status, raw, err := exchange(req)
		must(t, err)
		unexpected := fmt.Errorf("%s %s %s: got %d %s, want %d", req.Method, req.URL, body, status, bytes.TrimSpace(raw), c.status)
		if status == http.StatusServiceUnavailable {
			return unexpected
		}
		if got = nil; len(raw) > 0 {
			if err := json.Unmarshal(raw, &got); err != nil {
				t.Fatalf("%v: %v", unexpected, err)
			}
		}
		if got["state"] == "processing" && c.want["state"] != "processing" {
			return unexpected
		}
		if status != c.status {
			t.Fatal(unexpected)
		}
		for name, want := range c.want {
			if !includes(got[name], want) {
				t.Fatalf("%v with %s = %v", unexpected, name, want)
			}
		}
		return nil
	})
	return got
}

// includes compares JSON values. Objects in got may have more fields, because a release may add some.
func includes(got, want any) bool {
	switch want := want.(type) {
	case object:
		fields, ok := got.(object)
		for name, value := range want {
			ok = ok && includes(fields[name], value)
		}
		return ok
	case []any:
		elements, ok := got.([]any)
		return ok && slices.EqualFunc(elements, want, includes)
	case int:
		return got == float64(want)
	default:
		return got == want
	}
}

// history holds calls whose responses are final, so every later release must give the same ones.
type history struct {
	urls  [2]string
	calls []apiCall
}

// record sends a call to a region and keeps its response.
func (h *history) record(t *testing.T, region int, c apiCall) {
	t.Helper()
	c.want = c.send(t, h.urls[region])
	dropUnstable(c.want)
	h.calls = append(h.calls, c)
}

// dropUnstable removes the parts of a response that may change: the wording of errors and the delivery state of notifications.
func dropUnstable(value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			dropUnstable(element)
		}
	case object:
		if value["refund_no"] != nil && value["type"] == nil { // A region that is not upgraded yet lacks these fields.
			delete(value, "currency")
		}
		if value["settlements"] != nil { // Only the request that has settled a cycle gets the warning.
			delete(value, "warning")
		}
		delete(value, "merchant_name")
		delete(value, "refundable")
		if isEntry := value["net"] != nil; isEntry {
			for _, added := range []string{"rate", "channel_no", "channel_reference", "fee_version"} {
				delete(value, added)
			}
		}
		_, isNotification := value["event"]
		for name, field := range value {
			if name == "title" || name == "detail" || isNotification && name != "event" {
				delete(value, name)
			}
			dropUnstable(field)
		}
	}
}

func (h *history) replay(t *testing.T) {
	t.Helper()
	for _, base := range h.urls {
		for _, c := range h.calls {
			c.send(t, base)
		}
	}
}

// awaitFields waits until a GET returns the wanted fields. A replica lags behind its home.
func awaitFields(t *testing.T, target string, want object) {
	t.Helper()
	eventually(t, func(context.Context) error {
		var got object
		get(t, target, &got)
		if !includes(got, want) {
			return fmt.Errorf("%s returns %v, want %v", target, got, want)
		}
		return nil
	})
}
