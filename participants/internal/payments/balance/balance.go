// Package balance serves payments from buyers' balances, and keeps the accounts of package core in SQL (docs/payments.md).
//
// It decides no request. It checks the input, hands it to core.Step, and performs the actions that it gets back; see driver.go.
// Queries, reports and the import are here too.
package balance

import (
	"context"
	"database/sql"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// Coordinator is the part of client.Client that the service uses.
type Coordinator interface {
	Execute(ctx context.Context, t client.Tx, until client.Until) (client.State, error)
	Get(ctx context.Context, gid string) (client.State, error)
	Read(ctx context.Context, request *client.ReadRequest) ([]*client.AccountValue, error)
}

// Options say what a service offers.
type Options struct {
	// Format is the newest data format that it can read and write.
	Format format.Format
	// Limit returns a problem if a merchant may get no further request to pay now. It may be nil.
	Limit func(ctx context.Context, merchant string) error
	// Screen returns the problem with which a new payment must be refused, or "".
	// It is called from data format 4 on.
	Screen func(ctx context.Context, in core.Screen, uses Uses) (refusal string, _ error)
	// LimitRefund returns a problem if a payment may not get a new refund. It may be nil.
	LimitRefund func(context.Context, *payment.Payment, payment.RefundRequest) error
	// CheckClose returns a problem if money is on its way to a buyer from outside this service. It may be nil.
	CheckClose func(ctx context.Context, buyer string) error
	// CheckName returns a problem if no merchant may have a name. It is not applied to an open account. It may be nil.
	CheckName func(merchant string) error
	// CheckReserve returns a problem if a channel payment has the order number for something else. It may be nil.
	CheckReserve func(ctx context.Context, merchant, orderNo string) error
	// BindTransferKey returns a problem if a buyer has used an idempotency key with another number. It may be nil.
	BindTransferKey func(ctx context.Context, buyer, key, number string) error
	// RecordStatus adds a change of a buyer's status to the audit trail, once for each ID. It may be nil.
	RecordStatus func(context.Context, accounting.Action) error
	// SenderOf names the author of a request. It may be nil.
	SenderOf func(*http.Request) string
	// CheckEveryPosting is replicated.Table.CheckEveryPosting.
	CheckEveryPosting bool
}

// Service is one region's payment service. It is safe for concurrent use.
type Service struct {
	// TargetLatency is how long an admitted request should take under overload; 0 admits every request. Set it before Handler.
	TargetLatency time.Duration
	// AnswerAtCommit answers a payment before its confirms even without --survive region; see atcommit.go. Set it before Handler.
	AnswerAtCommit bool
	// Time replaces the clock that dates payments, for tests. It may be nil.
	Time func() time.Time

	name        string // in the participant registry
	options     Options
	useWrites   useWrites
	coordinator Coordinator
	log         *slog.Logger
	pause       recheck.Pause // nil except in tests
	// hasSeenSurvival stays set, because a confirm can outlast the end of --survive region.
	hasSeenSurvival atomic.Bool
	// replicaReads serves readReplicas. Its results are shared, and must not be changed.
	replicaReads *batching.Merger[replicated.Reading[core.Account]]

	// shards replaces the fields below if there are several databases; see databases.go.
	shards *branch.Shards[*Service]
	// front is the service that has this one among its shards, or nil.
	front *Service

	participant *branch.Participant
	accounts    *replicated.Accounts[core.Account]
	db          *sql.DB
	rows        *bulk.Table
	outbox      *outbox.Outbox // nil unless hasChannels
	listing     *listing.Index // likewise
	dialect     sqldb.Dialect
	sales       salesDue
}

// New creates the tables and registers the branches with p. name is the participant's name in the registry.
func New(ctx context.Context, options Options, name string, p *branch.Participant, c Coordinator, log *slog.Logger) (*Service, error) {
	s := &Service{options: options, name: name, coordinator: c, participant: p, db: p.Barrier().DB(), dialect: sqldb.Dialect{Dialect: p.Barrier().Dialect()}, log: log}
	s.mergeReplicaReads()
	err := s.migrate(ctx)
	if err != nil {
		return nil, err
	}
	if s.accounts, err = replicated.New(ctx, p, s.table()); err != nil {
		return nil, err
	}
	for name, b := range core.Branches {
		replicated.Handle(s.accounts, name, b)
	}
	if err := s.join(ctx); err != nil {
		return nil, err
	}
	if err := s.resumeFormat(ctx); err != nil {
		return nil, err
	}
	p.ReportInvariants(s.invariants)
	p.OfferReplay()
	p.OfferFormat(options.Format.Version, s.markFormat)
	return s, nil
}

// Handler serves the payment API, the account routes and the participant protocol.
func (s *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	observed := func(api http.Handler) http.Handler { return s.Observe(api, nil) }
	if reads := post(s, s.readAtHome); s.shards != nil {
		mux.Handle("/", s.shards.Handler())
		mux.Handle("POST "+protocol.Read, s.shards.Reads(reads))
		mux.HandleFunc("GET /databases", s.shards.ServeDatabases)
	} else {
		mux.Handle("/", s.participant.Handler())
		mux.Handle("POST "+protocol.Read, s.participant.Reads(reads))
	}
	overloaded := s.route(func(*http.Request) (any, error) { return nil, payment.NewProblem("overloaded", "", "") })
	api := payment.NewHandler(s, s.log)
	mux.Handle("/v1/", observed(api))
	admitted := newAdmission(s.TargetLatency)
	mux.Handle("POST /v1/", observed(admitted.guard(api, overloaded)))
	mux.Handle("GET /v1/openapi.json", s.route(func(*http.Request) (any, error) { return openAPI() }))
	mux.Handle("POST /v1/transfers", observed(admitted.guard(post(s, s.transfer), overloaded)))
	mux.Handle("POST /accounts", observed(post(s, s.open)))
	mux.Handle("POST /accounts/deposits", observed(post(s, s.deposit)))
	mux.Handle("POST /accounts/withdrawals", observed(post(s, s.withdraw)))
	mux.Handle("POST /accounts/status", observed(post(s, s.setStatus)))
	mux.Handle("POST /accounts/replays", post(s, s.replay))
	mux.Handle("POST "+protocol.Replay, post(s, s.replayByGid))
	mux.Handle("GET /state", s.streaming(jsonapi.List(s.serveState, "limit", "after")))
	mux.Handle("GET /balances", s.streaming(jsonapi.List(s.serveBalances, "limit", "after")))
	mux.Handle("GET /merchants/{id}/days", s.route(jsonapi.List(func(r *http.Request) (any, error) { return s.days(r.Context(), r.PathValue("id")) })))
	mux.Handle("GET /healthz", s.route(func(*http.Request) (any, error) { return "ok", nil }))
	return mux
}
