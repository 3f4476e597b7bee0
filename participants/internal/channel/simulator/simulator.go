// Package simulator is a card acquirer, WeChat Pay and Alipay on loopback (docs/reference/channel-adapters.md).
//
// It keeps every order in memory, and can lose and repeat messages.
package simulator

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// Config describes the accounts to simulate.
type Config struct {
	Dir      string // receives the key files
	Accounts map[string]channel.Kind
	Seed     uint64 // for the faults
	// Now is the clock for bookings and expiry. It defaults to time.Now. Signatures always use the real time.
	Now func() time.Time
}

// Simulator serves the accounts. It is safe for concurrent use.
type Simulator struct {
	dir      string
	now      func() time.Time
	keys     keyPair
	accounts map[string]*account
	client   *wire.Client

	ctx   context.Context // ends at Close
	stop  context.CancelFunc
	tasks sync.WaitGroup

	mu       sync.Mutex // guards the fields below, and each account's faults and books
	random   *mathrand.Rand
	injected map[string]int
	serial   int
	failures []error
}

// account is one merchant account, with its own listeners.
type account struct {
	*Simulator
	name              string
	kind              channel.Kind
	merchantID, appID string
	secret            string // the API v3 key, or the token for statement downloads
	url               string
	cardAddress       string

	faults  Faults
	answers map[trigger]string
	orders  map[string]*order
	refunds map[string]*refund
	bills   map[string][]byte // WeChat Pay bills by download token
}

// Start writes the key files and listens on free loopback ports.
func Start(c Config) (*Simulator, error) {
	if c.Dir == "" || len(c.Accounts) == 0 {
		return nil, errors.New("the simulator requires a directory and at least one account")
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return nil, err
	}
	s := &Simulator{
		dir: dir, now: c.Now, accounts: map[string]*account{}, client: wire.NewClient(),
		random: mathrand.New(mathrand.NewPCG(c.Seed, 0)), injected: map[string]int{},
	}
	if s.now == nil {
		s.now = time.Now
	}
	if s.keys, err = processKeys(); err != nil {
		return nil, fmt.Errorf("generating keys: %w", err)
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	for i, name := range slices.Sorted(maps.Keys(c.Accounts)) {
		a := &account{
			Simulator: s, name: name, kind: c.Accounts[name], secret: (rand.Text() + rand.Text())[:32],
			orders: map[string]*order{}, refunds: map[string]*refund{}, bills: map[string][]byte{}, answers: map[trigger]string{},
		}
		s.accounts[name] = a
		if err := a.start(i + 1); err != nil {
			return nil, errors.Join(fmt.Errorf("account %s: %w", name, err), s.Close())
		}
	}
	return s, nil
}

func (a *account) start(number int) error {
	if err := wire.CheckName(a.name); err != nil {
		return err
	}
	mux := http.NewServeMux()
	switch a.kind {
	case channel.Card:
		a.merchantID = fmt.Sprintf("8%014d", number)
		mux.HandleFunc("GET /statements/{day}", a.lossy(a.cardStatement))
		if err := a.listenCard(); err != nil {
			return err
		}
	case channel.WeChat:
		a.merchantID, a.appID = fmt.Sprintf("19%08d", number), fmt.Sprintf("wx%016d", number)
		a.routeWeChat(mux)
	case channel.Alipay:
		a.merchantID, a.appID = fmt.Sprintf("2088%012d", number), fmt.Sprintf("2021%012d", number)
		mux.HandleFunc("POST /gateway.do", a.lossy(a.alipayGateway))
		mux.HandleFunc("GET /bills/{day}", a.lossy(a.alipayDownload))
	default:
		return fmt.Errorf("unknown kind %q", a.kind)
	}
	mux.HandleFunc(payPath+"{order}", a.servePayer)
	if err := a.writeKeys(); err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	a.url = "http://" + l.Addr().String()
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	a.tasks.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			a.report(err)
		}
	})
	a.tasks.Go(func() {
		<-a.ctx.Done()
		a.report(server.Close())
	})
	return nil
}

// Close stops the listeners and pending callbacks. It returns the simulator's own failures, not injected faults.
func (s *Simulator) Close() error {
	s.mu.Lock()
	s.stop() // under the lock, so that no payment starts a callback afterwards
	s.mu.Unlock()
	s.tasks.Wait()
	s.client.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.failures...)
}

// report keeps a background failure for Close.
func (s *Simulator) report(err error) {
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.failures = append(s.failures, err)
	}
}

// Entry is the current state of an order, or of a refund if RefundID is set.
type Entry struct {
	Account, OrderID, RefundID string
	State                      channel.State
	Amount                     int64
	Currency                   string
	// Time is the booking time of a Paid or Refunded entry, and otherwise its creation time, in UTC and whole seconds.
	Time time.Time
}

// Entries returns every order and refund, sorted by account, order and refund. A refunded order stays Paid.
func (s *Simulator) Entries() []Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	var entries []Entry
	for _, a := range s.accounts {
		for id := range a.orders {
			o := a.order(id)
			entries = append(entries, Entry{a.name, o.id, "", o.state, o.amount, o.currency, o.time})
		}
		for _, r := range a.refunds {
			entries = append(entries, Entry{a.name, r.order.id, r.id, r.state, r.amount, r.order.currency, r.time})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int {
		return cmp.Or(strings.Compare(a.Account, b.Account), strings.Compare(a.OrderID, b.OrderID), strings.Compare(a.RefundID, b.RefundID))
	})
	return entries
}
