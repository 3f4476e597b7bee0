// Package server puts a coordinator process together: the store, the journal, the engine, and its listeners.
//
// The law it keeps: it fails fast while it starts, with every reason at once where there are several, and it stops in
// order: no new work, what is under way is finished or handed over, then the store. It is tested as a process, by
// signals.
package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/credentials"

	"github.com/lockstep-tx/lockstep/coordinator/api"
	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/accountread"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/lastknown"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/planning"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/shards"
	"github.com/lockstep-tx/lockstep/coordinator/internal/signin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/topics"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tracing"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/coordinator/peer"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/telemetry"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// Server is one coordinator process. Make it with New, then Run it once.
type Server struct {
	// TrimEvery is how often the journal drops what it need not keep any more: a minute, or --keep-finished if that is less. Set it before Run.
	TrimEvery time.Duration

	cfg     *config.Config
	version string
	log     *slog.Logger

	member   engine.Member
	embedded *etcdstore.Embedded
	etcd     *clientv3.Client
	store    *etcdstore.Store
	shards   *shards.Store // nil with one etcd cluster
	journal  *journal.Journal
	receipts *journalguard.Guard
	damage   atomic.Pointer[journalDamage]
	invoker  *invoke.Invoker
	planner  *planning.Planner
	peers    *peer.Client
	runner   *engine.Runner
	clock    *clock.Clock
	metrics  *telemetry.Metrics
	alerts   *telemetry.Alerts
	tracer   *tracing.Tracer
	guard    *auth.Guard
	tenants  *access.Tenants
	signIn   *signin.Service
	certs    *auth.Certificates
	wire     *dtmwire.Server
	native   *api.Server
	admin    *admin.Server
	control  controlPlane
	listen   listeners
	front    *front
	regions  *regions   // nil where there is one
	topics   *topics.KV // nil with one region
	monitors []monitor
	tasks    tasks.Runner
	stops    []func() error
	stopping atomic.Bool

	// These are nil with neither regions nor --participant-databases.
	databases     *participantstore.Witness
	storeRecovery *storerecovery.Service

	paths       paths.Tracker
	connections health.Connections
	// staleCallMillis is when a participant last refused a call's epoch.
	staleCallMillis atomic.Int64

	confined *confinement.Member
	gate     *confinement.Gate
	// lastKnown is nil without regions, and with --survive region.
	lastKnown *lastknown.Cache

	unquoteKeys  bool
	journalFiles []string
}

// startTimeout bounds the start of the embedded member and the first answer of an external cluster.
const startTimeout = 20 * time.Second

// New opens everything that a coordinator needs, and listens; the admin address answers probes from then on. On an error
// everything is closed again. With several regions it waits for the arbiter until ctx ends. It also waits, and answers
// every request with 503, while the region's witnesses refuse its stores.
func New(ctx context.Context, cfg *config.Config, version string, log *slog.Logger) (*Server, error) {
	for {
		if s, err := open(ctx, cfg, version, log); !errors.Is(err, errStoresChanged) {
			return s, err
		}
	}
}

func open(ctx context.Context, cfg *config.Config, version string, log *slog.Logger) (*Server, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	journalFiles := cfg.JournalFiles()
	cfg, err := cfg.WithSecrets()
	if err != nil {
		return nil, err
	}
	s := &Server{TrimEvery: min(trimEvery, max(cfg.KeepFinished, time.Second)), cfg: cfg, version: version, log: log, clock: clock.New(), journalFiles: journalFiles}
	for _, step := range []func(context.Context) error{
		s.noted(s.openSecurity), s.noted(s.openKeyset), s.noted(s.openListeners), s.openFront, s.chooseKeyRule,
		s.noted(timed(s.openStore)), s.noted(timed(s.openJournal)), timed(s.openLastKnown), s.noted(s.awaitRegions),
		timed(s.openConfinement), s.noted(timed(s.bindAndNoteStores)), timed(s.openParticipantStores), s.noted(s.build), timed(s.watchPairing), s.admitStores, timed(s.trackReplication), s.buildMonitors, s.registerGauges, s.registerShardGauges,
	} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

// timed limits a startup step to startTimeout.
func timed(step func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, errors.New("it did not start within 20 s"))
		defer cancel()
		return step(ctx)
	}
}

func (s *Server) onClose(f func() error) { s.stops = append(s.stops, f) }

// Close undoes what New opened, in the reverse order. Idempotent.
func (s *Server) Close() error {
	var errs []error
	for i := len(s.stops) - 1; i >= 0; i-- {
		errs = append(errs, s.stops[i]())
	}
	s.stops = nil
	return errors.Join(errs...)
}

func (s *Server) openSecurity(context.Context) error {
	c := s.cfg
	var err error
	if c.TlsCert != "" {
		if s.certs, err = auth.LoadCertificates(c.TlsCert, c.TlsKey, c.TlsClientCa, s.log); err != nil {
			return err
		}
		if err := s.certs.SetPeerName(c.TlsPeerName); err != nil {
			return err
		}
	}
	s.guard, err = auth.New(auth.Config{TokensFile: c.Tokens, ClientCerts: c.TlsClientCa != "", AllowFrom: c.AllowFrom, Insecure: c.Insecure, Log: s.log,
		Strict: c.StrictAccess, Own: s.certs, ApplicationRoutes: applicationRoutes(), RequireCredentials: c.OidcIssuer != ""})
	if err != nil {
		return err
	}
	s.signIn, err = signin.New(c.SignIn(), s.guard, s.log)
	return err
}

func (s *Server) openStore(ctx context.Context) error {
	c := s.cfg
	if c.Embedded {
		s.front.say("the embedded etcd is opened, in " + c.DataDir)
		if err := os.MkdirAll(c.DataDir, 0o700); err != nil {
			return fmt.Errorf("data-dir: %w", err)
		}
		e, err := etcdstore.StartEmbedded(ctx, c.DataDir)
		if err != nil {
			return fmt.Errorf("data-dir: %w", err)
		}
		s.embedded, s.etcd = e, e.Client()
		s.onClose(e.Close)
	} else {
		s.front.say("waiting for an answer from its --etcd-endpoints")
		cli, err := services.Etcd(ctx, c)
		if err != nil {
			return fmt.Errorf("etcd-endpoints: %w", err)
		}
		s.etcd = cli
		s.onClose(cli.Close)
	}
	s.store = etcdstore.New(s.etcd, s.log)
	s.signIn.StoreSignOuts(s.etcd, etcdstore.Prefix+"signed-out/") // with regions, the arbiter takes its place
	if err := s.store.CheckFormat(ctx); err != nil {
		return err
	}
	if c.Embedded {
		return s.store.ForgetMembers(ctx)
	}
	return nil
}

func (s *Server) openJournal(ctx context.Context) error {
	key := "journal-url"
	if len(s.cfg.JournalDatabases) > 0 {
		key = "journal-databases"
	}
	s.front.say("waiting for an answer from its --" + key)
	j, err := journal.OpenAll(ctx, s.cfg.JournalAddresses(), s.journalFiles)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	s.journal = j
	s.onClose(j.Close)
	return nil
}

// build makes the engine and what speaks for it.
func (s *Server) build(ctx context.Context) error {
	c := s.cfg
	allow := invoke.DefaultAllow()
	if len(c.BranchAllow) > 0 {
		var err error
		if allow, err = invoke.ParseAllow(c.BranchAllow); err != nil {
			return err
		}
	}
	var onCall func(engine.CallResult, int)
	if c.AlertWebhook != "" {
		s.alerts = telemetry.NewAlerts(c.AlertWebhook, c.AlertFails, s.log)
		onCall = s.alerts.Called
	}
	s.metrics = telemetry.NewMetrics(onCall)
	if s.alerts != nil {
		s.alerts.Count(s.metrics)
	}
	secure, err := s.branchTLS()
	if err != nil {
		return err
	}
	s.invoker = invoke.New(invoke.Config{InFlightMax: c.BranchInflightMax, BreakerFails: c.BreakerFails, BreakerPause: c.BreakerPause, Allow: allow, TLS: secure, Resolve: s.resolver(), Witness: s.callWitness(), Around: s.aroundCall(), Watch: s.callWatch(), Log: s.log,
		Gate: s.gate.Check, Proxy: s.branchProxy(), Registry: c.Registry, ConnectionAge: c.BranchConnectionAge, SingleRegion: s.regions == nil, DTMAnswers: c.DtmAnswers})
	s.onClose(func() error { s.invoker.Close(); return nil })
	var creds credentials.TransportCredentials
	if s.certs != nil {
		creds = credentials.NewTLS(s.certs.Peer())
	}
	s.peers = peer.NewClient(creds)
	s.peers.Log = s.log
	s.onClose(func() error { s.peers.Close(); return nil })
	s.member = engine.Member{ID: c.Region + "-" + uuid.NewString()[:8], HTTP: s.listen.http.Addr().String(), GRPC: s.listen.grpc.Addr().String(), Admin: s.listen.admin.Addr().String()}
	s.member.PublishesHeldSlots = true
	s.member.EnrolsProcesses = true
	s.member.WitnessesDatabases = s.databases != nil
	s.member.RecordFormat = format.Record.Version
	if c.AdvertiseGrpc != "" {
		s.member.GRPC = c.AdvertiseGrpc
	} else if problem := c.CheckAdvertised(); problem != nil {
		host, err := os.Hostname()
		if err != nil {
			return errors.Join(problem, err)
		}
		s.member.GRPC = net.JoinHostPort(host, strconv.Itoa(s.listen.grpc.Addr().(*net.TCPAddr).Port))
		s.log.Warn("advertising this machine's host name", "address", s.member.GRPC, "reason", problem)
	}
	if err := s.openTracing(ctx); err != nil {
		return err
	}
	journalGuard, err := s.guardJournal(ctx)
	if err != nil {
		return err
	}
	s.planner = s.newPlanner()
	tries := accountread.NewTries(s.tracer.Calls(s.invoker), sync.OnceValue(s.accountReader))
	s.onClose(func() error { tries.Close(); return nil })
	s.runner = engine.NewRunner(engine.Config{
		Self: s.member, Limits: engine.Limits{LiveMax: c.LiveMax, UnsavedMax: c.UnsavedMax, OpenBytesMax: c.ArbiterBudgetMib << 20 / 2},
		Formats: knownFormats{s}, MemberTTL: c.MemberTtl, KeepFinished: c.KeepFinished,
		Regions: s.beyond(), Log: s.log, Observer: countedCalls{s.observer(s.metrics), s},
		JournalGuard: journalGuard, Shards: s.engineShards(), LossBound: lossBound{s}, WaitingCalls: s.invoker,
		Defaults: engine.Defaults{Timeout: c.TimeoutToFail, RequestTimeout: c.RequestTimeout, RetryInterval: c.RetryInterval},
	}, s.witnessedStore(), s.journal, s.planner.GuardTries(tries), s.peers, s.clock)
	if err := s.buildRegions(); err != nil {
		return err
	}
	s.buildStoreRecovery()
	tenants, err := access.ParseTenants(c.Tenants, c.TenantKeys)
	if err != nil {
		return fmt.Errorf("tenants: %w", err)
	}
	participants, err := s.participantAccess()
	if err != nil {
		return err
	}
	s.tenants = tenants
	scoped := access.Engine{Runner: s.runner, Tenants: tenants, Participants: participants, Refused: s.guard.AuditDenial, Planner: s.planner}
	guarded := s.traceRequests(&limited{Engine: scoped, rates: newRates(c.BeginsPerSecond), log: s.log, count: s.countRequest})
	s.wire = dtmwire.New(guarded, s.buildTopics(), allow, dtmwire.Limits{BodyBytes: c.BodyBytesMax, Branches: c.BranchesMax, PayloadBytes: c.PayloadBytesMax, Wait: c.WaitMax}, s.clock.Now, s.log)
	s.wire.Named, s.wire.Global, s.wire.GlobalDefault = s.regions != nil, s.regions != nil, c.Durability == "global"
	s.wire.Registry, s.wire.SurvivesRegion = c.Registry != "", c.Survive == "region"
	s.wire.AuditTopic = func(ctx context.Context, act, topic, url string, err error) {
		admin.AuditOf(ctx, s.log, act, err, "topic", topic, "url", bare(url))
	}
	s.native = api.New(api.Config{
		Engine: guarded, Rules: s.wire, CheckGid: dtmwire.CheckGid, NewGid: s.wire.NewGid, WaitMax: c.WaitMax,
		Global: s.regions != nil, GlobalDefault: c.Durability == "global", UnquoteKeys: s.unquoteKeys, Recovering: s.recovering, NeedsTry: s.tryRule(),
		Complete:   s.completeCommit,
		Tenant:     func(ctx context.Context) string { return tenants.KeyScope(auth.From(ctx)) },
		UsedScopes: func(ctx context.Context) []string { return tenants.UsedScopes(auth.From(ctx)) },
	})
	s.admin = &admin.Server{Engine: scoped, Log: s.log, CheckGid: dtmwire.CheckGid, Foreign: s.runner.Foreign, Warnings: s.warnings}
	if s.regions != nil {
		s.admin.Owner = s.runner.OwnerRegion
		s.admin.CheckCommit = func(ctx context.Context, gid txn.Gid) error {
			return s.planner.PreviewCommit(ctx, gid, s.runner.Do)
		}
		s.admin.Cover = s.planner.Cover
		s.admin.Late = s.regions.takeover
		s.admin.Engine = s.regions.floors.Wrap(scoped)
	}
	if c.DebugClock {
		s.admin.Advance = func(ctx context.Context, by time.Duration) ([]txn.Gid, error) {
			return s.runner.AdvanceClock(ctx, func() { s.clock.Advance(by) })
		}
	}
	return nil
}

// branchTLS is how participants are called over TLS.
func (s *Server) branchTLS() (*tls.Config, error) {
	return auth.Client("branch-", s.cfg.BranchCa, s.cfg.BranchCert, s.cfg.BranchKey, s.log)
}

// bare is an address for the log: without what may hold a secret, its query and the part before an @.
func bare(address string) string {
	address, _, _ = strings.Cut(address, "?")
	scheme, rest, ok := strings.Cut(address, "://")
	if !ok {
		scheme, rest = "", address
	} else {
		scheme += "://"
	}
	host, path, slash := strings.Cut(rest, "/")
	host = host[strings.LastIndexByte(host, '@')+1:]
	if slash {
		path = "/" + path
	}
	return scheme + host + path
}

// warn says loudly what an operator should not overlook.
func (s *Server) warn() {
	if s.databases == nil {
		s.log.Warn("participant-databases is empty: a participant on a restored or empty database is not detected (docs/runbooks/participant-database.md)")
	}
	if s.cfg.TrustNewDatabaseServers {
		s.log.Warn("trust-new-database-servers is set: during a partition, two copies of a participant's database can both spend a balance (docs/runbooks/participant-database.md)")
	}
	for _, warning := range s.cfg.AccessWarnings() {
		s.log.Warn(warning)
	}
	if s.cfg.Insecure {
		s.log.Warn("INSECURE: anyone who can reach these listeners may begin, decide and stop transactions", "next", "lockstep config check --help  # give --tls-cert, --tls-key and --tokens")
	}
	if s.cfg.DebugClock {
		s.log.Warn("DEBUG CLOCK: anybody with the admin address can move this coordinator's time; never in production")
	}
}

// Addresses are what is listened on.
type Addresses struct {
	HTTP  string `json:"http"`
	GRPC  string `json:"grpc"`
	Admin string `json:"admin"`
}

// Addresses gives what is listened on, for port 0.
func (s *Server) Addresses() Addresses {
	return Addresses{HTTP: s.listen.http.Addr().String(), GRPC: s.listen.grpc.Addr().String(), Admin: s.listen.admin.Addr().String()}
}
