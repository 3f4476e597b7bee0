package payments

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// fakeCoordinator calls the service's branch directly.
type fakeCoordinator struct {
	t       testing.TB
	service *Service

	mu sync.Mutex
	// crash decides whether a commit's caller gets an error, before or after the commit.
	crash func() (before, after bool)
}

func (c *fakeCoordinator) call(tx client.Tx, op string) error {
	for _, b := range tx.Branches {
		call := &barrier.Call{TransType: "tcc", Gid: tx.Gid, BranchID: b.ID, Op: op,
			Fence: barrier.Fence{Slot: barrier.SlotOf(tx.Gid), Epoch: 1}, Account: barrier.Fence{Slot: barrier.SlotOf(b.Account), Epoch: 1}}
		if err := c.service.participant.Call(context.Background(), "/change/"+op, call, b.Payload); err != nil {
			return err
		}
	}
	return nil
}

func (c *fakeCoordinator) Execute(ctx context.Context, tx client.Tx, _ client.Until) (client.State, error) {
	if err := checkSize(tx); err != nil {
		return client.State{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range tx.Branches {
		if tx.Options.Durability != client.Global || barrier.SlotOf(b.Account) != barrier.SlotOf(tx.Gid) {
			c.t.Errorf("%s is not global, or leaves its slot for %s", tx.Gid, b.Account)
		}
	}
	var before, after bool
	if c.crash != nil {
		before, after = c.crash()
	}
	crashed := status.Error(codes.PermissionDenied, "crashed at 127.0.0.1:1")
	if before {
		return client.State{}, crashed
	}
	end, state := barrier.OpConfirm, &apipb.Transaction{Phase: apipb.Phase_PHASE_COMMITTED}
	if err := c.call(tx, barrier.OpTry); err != nil {
		end, state = barrier.OpCancel, &apipb.Transaction{Phase: apipb.Phase_PHASE_ABORTED, Reason: err.Error()}
	}
	if err := c.call(tx, end); err != nil {
		c.t.Errorf("%s of %s: %v", end, tx.Gid, err)
	}
	if after || ctx.Err() != nil {
		return client.State{}, crashed
	}
	return client.State{Transaction: state}, nil
}

func (c *fakeCoordinator) Read(ctx context.Context, in *client.ReadRequest) (values []*client.AccountValue, err error) {
	found, err := c.service.store.ReadAtHome(ctx, in.Accounts)
	for id, a := range found {
		values = append(values, &client.AccountValue{Account: id, Region: "east", Value: store.Encode(a)})
	}
	return values, err
}

// loss is what happens to a call of a fake channel.
type loss int

const (
	delivered loss = iota
	notSent
	requestLost
	responseLost
)

// world is the truth of all fake channels.
type world struct {
	mu      sync.Mutex
	orders  map[string]*fakeOrder
	refunds map[string]int64
	calls   []string // "channel method"
	cards   []string // the token in each call
	// lose runs before each call, without the lock.
	lose func(name, method string) loss
	// twoOpen lists the orders that were started while an earlier attempt could still be collected.
	twoOpen []string
	// bill serves every channel's statement, if it is set.
	bill func(name, day string) (channel.File, error)
}

type fakeOrder struct {
	channel.Order
	state channel.State
	code  string
}

func (w *world) count(call string) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(w.calls), func(c string) bool { return c != call }))
}

// in returns the ids of the orders in a state.
func (w *world) in(state channel.State) (ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, o := range w.orders {
		if o.state == state {
			ids = append(ids, id)
		}
	}
	return ids
}

// scan pays an order, if it can still be paid.
func (w *world) scan(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if o := w.orders[id]; o.state == channel.AwaitingPayer {
		o.state = channel.Paid
	}
}

type fakeChannel struct {
	*world
	name string
	kind channel.Kind
}

func (c fakeChannel) Kind() channel.Kind { return c.kind }

func (c fakeChannel) do(method string, o channel.Order, f func(*fakeOrder)) (channel.Result, error) {
	fate := delivered
	if c.lose != nil {
		fate = c.lose(c.name, method)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, c.name+" "+method)
	if c.kind == channel.Card {
		c.cards = append(c.cards, o.CardToken)
	}
	switch fate {
	case notSent:
		return channel.Result{}, channel.ErrNotSent
	case requestLost:
		return channel.Result{}, context.DeadlineExceeded
	}
	if c.orders[o.ID] == nil {
		c.orders[o.ID] = &fakeOrder{Order: o, state: channel.Absent}
	}
	stored := c.orders[o.ID]
	if f(stored); fate == responseLost {
		return channel.Result{}, context.DeadlineExceeded
	}
	if o.OpenID != "" && method == "start" {
		return channel.Result{State: stored.state, PayParams: channel.PayParams{Package: "prepay_id=" + o.ID}}, nil
	}
	return channel.Result{State: stored.state, Reference: "ref", PayURL: o.ID, Amount: stored.Amount, Currency: stored.Currency}, nil
}

// Start ignores an earlier Close, as a network that does not remember reversals would.
func (c fakeChannel) Start(_ context.Context, o channel.Order) (channel.Result, error) {
	return c.do("start", o, func(stored *fakeOrder) {
		for id, other := range c.orders {
			if id[:28] == o.ID[:28] && id < o.ID && other.state != channel.Closed && other.state != channel.Absent {
				c.twoOpen = append(c.twoOpen, o.ID)
			}
		}
		switch {
		case c.kind != channel.Card:
			stored.state = channel.AwaitingPayer
		case o.CardToken == declinedCard:
			stored.state = channel.Declined
		default:
			stored.state = channel.Authorized
		}
	})
}

func (c fakeChannel) Query(_ context.Context, o channel.Order) (channel.Result, error) {
	if c.kind == channel.Card {
		return channel.Result{}, errors.ErrUnsupported
	}
	return c.do("query", o, func(*fakeOrder) {})
}

func (c fakeChannel) Capture(_ context.Context, o channel.Order) (channel.Result, error) {
	return c.do("capture", o, func(stored *fakeOrder) {
		if stored.state == channel.Authorized {
			stored.state = channel.Paid
		}
	})
}

func (c fakeChannel) Close(_ context.Context, o channel.Order) (channel.Result, error) {
	var code string
	result, err := c.do("close", o, func(stored *fakeOrder) {
		if stored.state == channel.Paid && c.kind != channel.Card { // as Alipay does
			stored.code = channel.CodeRefundedByClose
		}
		if code = stored.code; stored.state != channel.Paid || code != "" {
			stored.state = channel.Closed
		}
	})
	result.Code = code
	return result, err
}

// Refund declines the amount 13.
func (c fakeChannel) Refund(_ context.Context, r channel.Refund) (channel.Result, error) {
	if r.Amount == 13 {
		return channel.Result{State: channel.Declined, Code: "13"}, nil
	}
	_, err := c.do("refund", r.Order, func(*fakeOrder) { c.refunds[r.ID] = r.Amount })
	return channel.Result{State: channel.Refunded}, err
}

func (c fakeChannel) Callback(_ http.Header, body []byte) (n channel.Notice, err error) {
	err = json.Unmarshal(body, &n)
	return n, err
}

func (c fakeChannel) Acknowledge(w http.ResponseWriter, handled bool) {
	if !handled {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

func (c fakeChannel) Statement(_ context.Context, day string) (channel.File, error) {
	if c.bill != nil {
		return c.bill(c.name, day)
	}
	return channel.File{}, fmt.Errorf("statement: %w", errors.ErrUnsupported)
}
