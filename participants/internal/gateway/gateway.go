// Package gateway takes merchants' payments through external channels, and settles them (docs/channels.md).
//
// It is a replicated participant. Each payment is one document, and each step is committed before the channel call that it
// permits. Any process in any region can therefore continue a payment. Clocks only schedule work; they decide no outcome.
package gateway

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/routing"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// Config has a service's dependencies.
type Config struct {
	// Name is the participant's name in the registry.
	Name        string
	Participant *branch.Participant
	Coordinator store.Coordinator
	Channels    map[string]channel.Channel
	// SigningKey returns the key for notifications and for calls of the scoring hook. PublicHandler requires it.
	SigningKey func() ed25519.PrivateKey
	Log        *slog.Logger

	// Balances makes this the joined payment service (docs/payments.md). The fields below apply only with it.
	Balances *shop.Service
	// Mappings has the layout of each channel's statements.
	Mappings map[string]*channelfile.Mapping
	// Publish writes messages to a Kafka topic, and returns once it has all of them. It may be nil.
	Publish func(ctx context.Context, topic string, keys []string, values [][]byte) error
}

// Service is one process of the gateway. It is safe for concurrent use.
type Service struct {
	Config
	store      *store.Store
	settings   cache[*settings]
	merchants  cache[*merchant]
	router     routing.Router
	tasks      tasks
	commitTime atomic.Int64 // the duration of a payment's latest commit
	joining    atomic.Pointer[joining]
	booking    sync.Mutex // held during a round of booking
	// unchecked has the spans that relisting must still check, by positionKey.
	unchecked sync.Map
	// shortened replaces those constants in tests.
	shortened struct{ bookingWait, relistAfter time.Duration }
	client    *http.Client
	now       func() time.Time
}

// New creates the tables and registers the branch. Call Run to complete payments in the background.
func New(ctx context.Context, c Config) (s *Service, err error) {
	s = &Service{Config: c, now: time.Now}
	s.settings.parse, s.merchants.parse = parseSettings, parseMerchant
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = maxTasks
	s.client = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	c.Participant.ReportInvariants(s.invariants)
	var index store.Index
	if c.Balances != nil {
		index = bookingIndex{}
		c.Balances.Screen = s.screen
	}
	s.store, err = store.New(ctx, c.Name, c.Participant, c.Coordinator, index)
	return s, err
}
