//go:build servers

package upgradetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// coordinator is a lockstep server with embedded etcd.
type coordinator struct {
	*service
	dir, grpc, admin string
}

func newCoordinator(t *testing.T, flags ...string) coordinator {
	t.Helper()
	c := coordinator{dir: t.TempDir(), grpc: freeAddr(t), admin: freeAddr(t)}
	c.service = newService(local.Embedded(c.dir, local.Addresses{HTTP: freeAddr(t), GRPC: c.grpc, Admin: c.admin}).With(flags...))
	return c
}

// call makes a request on a new connection and repeats it while the error is retryable.
func (c coordinator) call(t *testing.T, request func(context.Context, *client.Client) (client.State, error)) (state client.State) {
	t.Helper()
	conn, err := client.Dial(c.grpc)
	must(t, err)
	eventually(t, func(ctx context.Context) error {
		if state, err = request(ctx, conn); client.Retryable(err) {
			return err
		}
		return nil
	})
	must(t, errors.Join(err, conn.Close()))
	return state
}

// execute runs tx until it is committed and finished, and returns its gid.
func (c coordinator) execute(t *testing.T, tx client.Tx) string {
	t.Helper()
	state := c.call(t, func(ctx context.Context, conn *client.Client) (client.State, error) {
		return conn.Execute(ctx, tx, client.Finished)
	})
	if !state.Committed() || !state.Ended() {
		t.Fatalf("not committed and finished: %v", state)
	}
	return state.GetGid()
}

// begin leaves tx undecided and returns its gid.
func (c coordinator) begin(t *testing.T, tx client.Tx) string {
	t.Helper()
	tx.Options.Timeout = time.Hour
	tx.Branches = slices.Clone(tx.Branches)
	for i := range tx.Branches {
		tx.Branches[i].Try = "" // the caller makes the tries
	}
	return c.call(t, func(ctx context.Context, conn *client.Client) (client.State, error) { return conn.Begin(ctx, tx) }).GetGid()
}

func (c coordinator) commit(t *testing.T, gid string, until client.Until) {
	t.Helper()
	state := c.call(t, func(ctx context.Context, conn *client.Client) (client.State, error) {
		return conn.Commit(ctx, gid, until)
	})
	if !state.Committed() {
		t.Fatalf("not committed: %v", state)
	}
}

func (c coordinator) abort(t *testing.T, gid string) {
	t.Helper()
	state := c.call(t, func(ctx context.Context, conn *client.Client) (client.State, error) {
		return conn.Abort(ctx, gid, "test", client.Finished)
	})
	if !state.Aborted() {
		t.Fatalf("not aborted: %v", state)
	}
}

func branch(id, base, account string, amount int) client.Branch {
	return client.Branch{
		ID: id, Try: base + "/try", Confirm: base + "/confirm", Cancel: base + "/cancel",
		Payload: fmt.Appendf(nil, `{"account":%q,"amount":%d}`, account, amount),
	}
}

// try calls a branch's try, as the client of an open transaction does.
func try(t *testing.T, gid string, b client.Branch) {
	t.Helper()
	query := url.Values{"gid": {gid}, "branch_id": {b.ID}, "op": {"try"}, "trans_type": {"tcc"}}
	post(t, b.Try+"?"+query.Encode(), string(b.Payload))
}

func post(t *testing.T, target, body string) {
	t.Helper()
	must(t, request(t.Context(), http.MethodPost, target, body, nil))
}

// errUnavailable is a 503, with which a service asks its client to repeat the request.
var errUnavailable = errors.New("unavailable")

// get repeats a read while the service is unavailable, as it is until a coordinator has checked its database after a start.
// Any other error fails the test.
func get(t *testing.T, target string, result any) {
	t.Helper()
	eventually(t, func(context.Context) error {
		err := request(t.Context(), http.MethodGet, target, "", result)
		if !errors.Is(err, errUnavailable) {
			must(t, err)
		}
		return err
	})
}

// request requires a 2xx response and decodes it into result, unless that is nil.
func request(ctx context.Context, method, target, body string, result any) error {
	req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return err
	}
	status, raw, err := exchange(req)
	if err != nil {
		return err
	}
	if status == http.StatusServiceUnavailable {
		return fmt.Errorf("%s %s: %w: %s", method, target, errUnavailable, raw)
	}
	if status/100 != 2 {
		return fmt.Errorf("%s %s: %d: %s", method, target, status, raw)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(raw, result)
}

func exchange(req *http.Request) (status int, body []byte, err error) {
	req.Close = true // servers restart between requests
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Client{Timeout: hangLimit}).Do(req)
	if err != nil {
		return 0, nil, err
	}
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, errors.Join(err, resp.Body.Close())
}
