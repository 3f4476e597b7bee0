package protocol

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"github.com/lockstep-tx/lockstep/region/plans"
)

const (
	// defaultMaxBytes allows for all accounts of a slot.
	defaultMaxBytes = 256 << 20
	// inspectAtOnce is the most branches that a participant inspects in one request.
	inspectAtOnce = 1000
	// shownBytes limits the part of an answer that an error quotes.
	shownBytes = 300
)

// Client makes requests to one endpoint of a participant. It is a cheap value: make one where it is needed.
type Client struct {
	// HTTP has the credentials and the timeout.
	HTTP     *http.Client
	Endpoint string
	// Header is added to each request.
	Header http.Header
	// MaxBytes limits an answer. The default is 256 MiB.
	MaxBytes int64
}

// Do makes one request. route may have a query. A status other than 200 is a *StatusError.
func (c Client) Do(ctx context.Context, method, route string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.Endpoint, "/")+route, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	maps.Copy(request.Header, c.Header)
	response, err := c.HTTP.Do(request)
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(c.MaxBytes, defaultMaxBytes)
	answer, err := io.ReadAll(io.LimitReader(response.Body, limit+1))
	switch err := errors.Join(err, response.Body.Close()); {
	case err != nil:
		return nil, fmt.Errorf("%s: read the answer: %w", request.URL.Redacted(), err)
	case response.StatusCode != http.StatusOK:
		return nil, &StatusError{URL: request.URL.Redacted(), Code: response.StatusCode, Body: answer}
	case int64(len(answer)) > limit:
		return nil, fmt.Errorf("%s: the answer is longer than %d bytes", request.URL.Redacted(), limit)
	}
	return answer, nil
}

// Get decodes the answer to a GET into out.
func (c Client) Get(ctx context.Context, route string, out any) error {
	return c.decode(ctx, http.MethodGet, route, nil, out)
}

// Post sends in as JSON, and decodes the answer into out unless that is nil.
func (c Client) Post(ctx context.Context, route string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode a request to %s: %w", route, err)
	}
	return c.decode(ctx, http.MethodPost, route, body, out)
}

func (c Client) decode(ctx context.Context, method, route string, body []byte, out any) error {
	answer, err := c.Do(ctx, method, route, body)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(answer, out); err != nil {
		return fmt.Errorf("decode the answer of %s: %w", route, err)
	}
	return nil
}

// Inspect returns what the database has of each branch, in the order of keys.
func (c Client) Inspect(ctx context.Context, keys []BranchKey) ([]Inspected, error) {
	return c.inspect(ctx, Inspect, keys)
}

// InspectWithProof is Inspect, and also asks for Inspected.Unverified. It needs an HTTP endpoint. Older SDKs ignore the question.
func (c Client) InspectWithProof(ctx context.Context, keys []BranchKey) ([]Inspected, error) {
	return c.inspect(ctx, Inspect+"?proof=true", keys)
}

func (c Client) inspect(ctx context.Context, route string, keys []BranchKey) ([]Inspected, error) {
	all := make([]Inspected, 0, len(keys))
	for some := range slices.Chunk(keys, inspectAtOnce) {
		var found []Inspected
		if err := c.Post(ctx, route, some, &found); err != nil {
			return nil, err
		}
		if len(found) != len(some) {
			return nil, fmt.Errorf("%s returned %d results for %d branches", Inspect, len(found), len(some))
		}
		for i, in := range found {
			if in.Gid != "" && (BranchKey{in.Gid, in.Branch}) != some[i] {
				return nil, fmt.Errorf("%s returned branch %s of %s in place of branch %s of %s", Inspect, in.Branch, in.Gid, some[i].Branch, some[i].Gid)
			}
		}
		all = append(all, found...)
	}
	return all, nil
}

// ErrNotDescribed means that a participant does not describe a payload.
var ErrNotDescribed = errors.New("it does not say what the branch does")

// Effects returns what a branch's confirm does. path is the confirm's address without the endpoint.
// It fails if the participant does not describe the payload.
func (c Client) Effects(ctx context.Context, path string, payload []byte) ([]Effect, error) {
	var answer []struct {
		Known bool     `json:"known"`
		Legs  []Effect `json:"legs"`
	}
	if err := c.Post(ctx, Effects, []map[string]any{{"path": path, "payload": payload}}, &answer); err != nil {
		return nil, err
	}
	if len(answer) != 1 || !answer[0].Known {
		return nil, fmt.Errorf("%w: %s", ErrNotDescribed, path)
	}
	return answer[0].Legs, nil
}

// StatusError is an answer other than 200.
type StatusError struct {
	URL  string
	Code int
	Body []byte
}

func (e *StatusError) Error() string {
	printable := func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}
	text := strings.Map(printable, strings.ToValidUTF8(string(e.Body[:min(len(e.Body), shownBytes)]), "?"))
	return fmt.Sprintf("%s: %d %s: %s", e.URL, e.Code, http.StatusText(e.Code), strings.TrimSpace(text))
}

// CausePlanConflict is the cause of a call whose branch the account's home has already posted with another plan.
const CausePlanConflict = plans.Conflict

// Cause returns the machine-readable cause in the answer, or "".
func (e *StatusError) Cause() string {
	var answer struct{ Cause, Message string }
	if json.Unmarshal(e.Body, &answer) != nil {
		return ""
	}
	// Releases up to d8093132 have it only in the message.
	if answer.Cause == "" && e.Code == http.StatusBadRequest && strings.Contains(answer.Message, ": "+plans.Conflict+": ") {
		return CausePlanConflict
	}
	return answer.Cause
}

// Is matches fs.ErrPermission if the participant refused the caller's credentials.
func (e *StatusError) Is(target error) bool {
	return target == fs.ErrPermission && (e.Code == http.StatusUnauthorized || e.Code == http.StatusForbidden)
}

// HasStatus reports whether err is an answer with one of the status codes.
func HasStatus(err error, codes ...int) bool {
	status, ok := errors.AsType[*StatusError](err)
	return ok && slices.Contains(codes, status.Code)
}
