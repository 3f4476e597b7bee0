package channel_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
)

const patience = time.Minute

var (
	kinds   = []channel.Kind{channel.Card, channel.WeChat, channel.Alipay}
	wallets = kinds[1:]
	// morning is 10:00 in Shanghai.
	morning = time.Date(2026, 3, 14, 2, 0, 0, 0, time.UTC)
)

// fixture is a simulator with the accounts "main" and "other", and adapters for "main" in two regions.
type fixture struct {
	*testing.T
	kind       channel.Kind
	sim        *simulator.Simulator
	file       string
	east, west channel.Channel
	elapsed    atomic.Int64
	callbacks  chan callback
	refuse     atomic.Int32 // how many callbacks to leave unhandled
}

type callback struct {
	header http.Header
	body   []byte
}

func forKinds(t *testing.T, list []channel.Kind, test func(*fixture)) {
	t.Parallel()
	for _, kind := range list {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			test(newFixture(t, kind))
		})
	}
}

func newFixture(t *testing.T, kind channel.Kind) *fixture {
	f := &fixture{T: t, kind: kind, file: filepath.Join(t.TempDir(), "channels.yaml"), callbacks: make(chan callback, 1000)}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /channels/main/callback", func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err == nil {
			f.callbacks <- callback{r.Header, body}
		}
		f.east.Acknowledge(w, err == nil && f.refuse.Add(-1) < 0)
	})
	service := httptest.NewUnstartedServer(mux)
	t.Cleanup(service.Close)
	var err error
	f.sim, err = simulator.Start(simulator.Config{Dir: t.TempDir(), Accounts: map[string]channel.Kind{"main": kind, "other": kind}, Seed: 1, Now: f.now})
	f.ok(err)
	t.Cleanup(func() { f.ok(f.sim.Close()) })
	f.ok(f.sim.WriteChannels(f.file, "http://"+service.Listener.Addr().String()))
	f.east, f.west = f.load(f.file)["main"], f.load(f.file)["main"]
	service.Start()
	return f
}

func (f *fixture) now() time.Time { return morning.Add(time.Duration(f.elapsed.Load())) }

func (f *fixture) ok(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) load(file string) map[string]channel.Channel {
	set, err := channels.Load(file)
	f.ok(err)
	f.Cleanup(func() { f.ok(set.Close()) })
	return set.Channels
}

// settings returns the entry of "main" in the channels file.
func (f *fixture) settings() map[string]string {
	var file struct{ Channels []map[string]string }
	data, err := os.ReadFile(f.file)
	f.ok(errors.Join(err, yaml.Unmarshal(data, &file)))
	return file.Channels[0]
}

// with returns an adapter for "main" with some settings changed.
func (f *fixture) with(keysAndValues ...string) channel.Channel {
	settings := f.settings()
	for pair := range slices.Chunk(keysAndValues, 2) {
		settings[pair[0]] = pair[1]
	}
	data, err := yaml.Marshal(map[string]any{"channels": []any{settings}})
	file := filepath.Join(f.TempDir(), "changed.yaml")
	f.ok(errors.Join(err, os.WriteFile(file, data, 0o600)))
	return f.load(file)["main"]
}

func (f *fixture) order(id string) channel.Order {
	return channel.Order{ID: id, Amount: 1999, Currency: "CNY", Description: "茶杯", CardToken: "4000000000000001", Created: f.now(), Expires: f.now().Add(time.Hour)}
}

func (f *fixture) abandoned(id string) channel.Order {
	o := f.order(id)
	o.Abandoned = true
	return o
}

// want returns a check for a call's result.
func (f *fixture) want(state channel.State) func(channel.Result, error) channel.Result {
	return func(r channel.Result, err error) channel.Result {
		f.Helper()
		if err != nil || r.State != state {
			f.Fatalf("got %+v, %v; want %s", r, err, state)
		}
		return r
	}
}

// unknown checks that a call left the outcome unknown.
func (f *fixture) unknown(r channel.Result, err error) {
	f.Helper()
	if err == nil || errors.Is(err, channel.ErrNotSent) || r.State != "" {
		f.Fatalf("got %+v, %v; want an unknown outcome", r, err)
	}
}

func (f *fixture) start(o channel.Order) channel.Result {
	f.Helper()
	if f.kind == channel.Card {
		return f.want(channel.Authorized)(f.east.Start(f.Context(), o))
	}
	return f.want(channel.AwaitingPayer)(f.east.Start(f.Context(), o))
}

// pay starts and collects an order.
func (f *fixture) pay(o channel.Order) channel.Result {
	f.Helper()
	started := f.start(o)
	if o.Reference = started.Reference; f.kind == channel.Card {
		return f.want(channel.Paid)(f.west.Capture(f.Context(), o))
	}
	f.ok(f.sim.Pay(f.Context(), started.PayURL))
	return f.want(channel.Paid)(f.west.Query(f.Context(), o))
}

// attempt gives a card call a short deadline, because a lost ISO 8583 message is silence.
func (f *fixture) attempt(call func(context.Context) (channel.Result, error)) (channel.Result, error) {
	limit := patience
	if f.kind == channel.Card {
		limit = 100 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(f.Context(), limit)
	defer cancel()
	return call(ctx)
}

// persist repeats a call until it has a final result.
func (f *fixture) persist(call func(context.Context) (channel.Result, error)) (r channel.Result, err error) {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		if r, err = f.attempt(call); err == nil && r.State != channel.Processing {
			break
		}
	}
	return r, err
}

func (f *fixture) refund(o channel.Order, id string, amount int64) (channel.Result, error) {
	refund := channel.Refund{Order: o, ID: id, Amount: amount, Created: o.Created}
	return f.persist(func(ctx context.Context) (channel.Result, error) {
		result, err := f.west.Refund(ctx, refund)
		if err == nil {
			refund.Reference, refund.Code = result.Reference, result.Code
		}
		return result, err
	})
}

func (f *fixture) callback() callback {
	f.Helper()
	select {
	case c := <-f.callbacks:
		return c
	case <-time.After(patience):
		f.Fatal("no callback arrived")
		return callback{}
	}
}

// state returns the simulator's state of an order.
func (f *fixture) state(id string) channel.State {
	for _, e := range f.sim.Entries() {
		if e.OrderID == id && e.RefundID == "" {
			return e.State
		}
	}
	return channel.Absent
}
