package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// late makes a failure of an answer that has not come in the time that there is for it: whoever has heard the question works at it, and will
// take as long the next time.
func late(ctx context.Context, heard bool, err error) error {
	if heard && ctx.Err() == nil && os.IsTimeout(err) {
		return fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return err
}

// Call asks a participant. The status is 0 where it has not answered.
func (c *Client) Call(ctx context.Context, meter Meter, method, rawURL string, body []byte, headers map[string]string) (answer []byte, status int, err error) {
	_, address, _ := strings.Cut(rawURL, "://")
	host, _, _ := strings.Cut(address, "/")
	err = c.silence.guard(ctx, host[strings.LastIndexByte(host, '@')+1:], func(ctx context.Context) (err error) {
		answer, status, err = c.exchange(ctx, meter, method, rawURL, body, headers)
		return err
	})
	return answer, status, err
}

// exchange sends one request.
func (c *Client) exchange(ctx context.Context, meter Meter, method, rawURL string, body []byte, headers map[string]string) ([]byte, int, error) {
	var heard atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(w httptrace.WroteRequestInfo) { heard.Store(w.Err == nil) }})
	target, err := url.Parse(rawURL)
	if err != nil {
		return nil, 0, err
	}
	client := protocol.Client{HTTP: c.HTTPFor(target.Path), Header: http.Header{}, MaxBytes: 64 << 20}
	for k, v := range headers {
		client.Header.Set(k, v)
	}
	defer c.discount(meter, target.Host, time.Now())
	raw, err := client.Do(traced, method, rawURL, body)
	status := http.StatusOK
	if answer, answered := errors.AsType[*protocol.StatusError](err); answered {
		raw, status = answer.Body, answer.Code
		if why := ErrorOfStatus(status); why != nil {
			err = fmt.Errorf("%w: %w", why, err)
		}
	} else if err != nil {
		return nil, 0, late(ctx, heard.Load(), err)
	}
	if meter != nil {
		meter.Charge(len(raw)+len(body), 0)
	}
	return raw, status, err
}

// HTTPFor asks a participant, for as long as the question may take.
func (c *Client) HTTPFor(path string) *http.Client {
	cli := c.HTTP
	if cli == nil {
		cli = http.DefaultClient
	}
	for question, limit := range limits {
		if cli.Timeout > 0 && cli.Timeout < limit && strings.HasSuffix(path, question) {
			patient := *cli
			patient.Timeout = limit
			return &patient
		}
	}
	return cli
}

// limits are how long a participant may take for what grows with its book: to add up an account of the house is to read every payment. All
// others have the client's own.
var limits = map[string]time.Duration{protocol.Check: 30 * time.Minute, protocol.Unposted: 30 * time.Minute, protocol.Unheld: 30 * time.Minute, protocol.Holds: 3 * time.Minute,
	protocol.Audit: 30 * time.Minute, protocol.Mend: 30 * time.Minute, protocol.Restore: 30 * time.Minute}

// SumPostings returns nil if the participant does not sum its postings.
func (c *Client) SumPostings(ctx context.Context, meter Meter, at messages.Place, from, to int64) (map[int64]int64, error) {
	address := fmt.Sprintf("%s"+protocol.Holds+"?sums=true&posted_from=%d&before=%d", c.Participants(at.Region)[at.Participant], from*1000, to*1000)
	raw, status, err := c.Call(ctx, meter, http.MethodGet, address, nil, nil)
	if status == http.StatusBadRequest || status == http.StatusNotFound || err == nil && !bytes.HasPrefix(raw, []byte("{")) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	sums := map[int64]int64{}
	return sums, json.Unmarshal(raw, &sums)
}

// InspectAt returns what a database has of each branch.
func (c *Client) InspectAt(ctx context.Context, meter Meter, at messages.Place, branches []messages.BranchKey) (all []protocol.Inspected, _ error) {
	for part := range slices.Chunk(branches, messages.InspectAtOnce) {
		question, err := json.Marshal(part)
		if err != nil {
			return nil, err
		}
		var found []protocol.Inspected
		raw, _, err := c.Call(ctx, meter, http.MethodPost, c.Participants(at.Region)[at.Participant]+protocol.Inspect, question, nil)
		if err == nil {
			err = json.Unmarshal(raw, &found)
		}
		if err == nil && len(found) != len(part) {
			err = fmt.Errorf("%d answers to %d questions", len(found), len(part))
		}
		if err != nil {
			return nil, fmt.Errorf("inspect %s in %s: %w", at.Participant, at.Region, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

// NotPosted returns the branches whose postings a database does not prove.
func (c *Client) NotPosted(ctx context.Context, meter Meter, at messages.Place, branches []messages.BranchKey) (lacking []messages.BranchKey, _ error) {
	found, err := c.InspectAt(ctx, meter, at, branches)
	for i := range found {
		if !found[i].Posted() {
			lacking = append(lacking, branches[i])
		}
	}
	return lacking, err
}

// FenceHeaders are the headers that say for which slots the reconciler speaks, and at which epochs.
func FenceHeaders(owners *slot.Map, gid, account string) map[string]string {
	headers := map[string]string{"Content-Type": "application/json"}
	fence := func(kind string, n int) {
		if e := owners[n].Epoch; e > 0 {
			headers[kind+"Slot"], headers[kind+"Epoch"] = strconv.Itoa(n), strconv.FormatUint(uint64(e), 10)
		}
	}
	if gid != "" {
		fence("Lockstep-", slot.Of(gid))
	}
	if account != "" {
		fence("Lockstep-Account-", slot.Of(account))
	}
	return headers
}

// ErrRefused says that a participant or a region has refused a repair: it was not done, and would not be on the same facts.
var ErrRefused = errors.New("the repair is refused")

// ErrFailed says that somebody was asked for a repair and has failed at it, not that nobody could be reached.
var ErrFailed = errors.New("the request failed")

// ErrorOfStatus is what an answer's status means for a repair; nil where it says nothing of it.
func ErrorOfStatus(status int) error {
	switch status {
	case http.StatusConflict, http.StatusUnprocessableEntity:
		return ErrRefused
	case http.StatusInternalServerError:
		return ErrFailed
	}
	return nil
}

// Refusal is for the errors of an Asker: Is says by it what the status that a region has answered means.
func Refusal(status int, target error) bool { return target != nil && ErrorOfStatus(status) == target }
