package server

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/internal/floors"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/seed"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/takeover"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/unreplicated"
	"github.com/lockstep-tx/lockstep/coordinator/internal/watcher"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// regions is what a coordinator of a deployment with several regions has beside the others; nil where there is one.
type regions struct {
	file    *topology.File // as read at startup; place has the current one
	arbiter *arbiter.Arbiter
	place   *place.Place
	http    *http.Client // to participants
	admin   *http.Client // to the other regions' coordinators
	replica *replica.Service
	applier *applier.Applier

	// fresh calls participants on a new connection each time. plain is its transport without claims and confinement.
	plain     *http.Transport
	fresh     *http.Client
	branchTLS *tls.Config
	prober    *paths.Prober

	takeover *takeover.Service
	floors   *floors.Service
	seed     *seed.Service
	witness  *witness.Guard
	watcher  atomic.Pointer[watcher.Watcher]
	work     atomic.Pointer[replicationWork]

	unreplicated *unreplicated.Tracker
	// boundLiftedUntil is nil unless an operator has lifted --max-unreplicated-age.
	boundLiftedUntil atomic.Pointer[time.Time]
	// recordFormat is the deployment's, as last read.
	recordFormat atomic.Int64

	client   *clientv3.Client // the arbiter's
	identity arbiter.Identity
	// lacksMember means that the watcher's last probe has found a member of the arbiter down.
	lacksMember atomic.Bool
	// hasRemoved means that requireRemovedDecisions has passed.
	hasRemoved atomic.Bool
	// mayBeOutdated means that it has failed.
	mayBeOutdated atomic.Bool
	parts         *partCounter
	// downDatabases names the replicated databases that the watcher's last probe has found down.
	downDatabases atomic.Pointer[[]string]
	// deadEverywhere names the replicated participants that have failed the last probe of every region's connections.
	deadEverywhere atomic.Pointer[[]string]
}

// openRegions reads the regions file and asks the arbiter who this region is.
func (s *Server) openRegions(ctx context.Context) (err error) {
	c := s.cfg
	if c.RegionsFile == "" {
		return nil
	}
	f, err := topology.Load(c.RegionsFile, c.ArbiterEndpoints...)
	if err != nil {
		return fmt.Errorf("regions-file: %w", err)
	}
	if _, ok := f.Regions[c.Region]; !ok {
		return fmt.Errorf("region: %q is not in %s, which has %v", c.Region, c.RegionsFile, f.Names())
	}
	s.front.say(health.WaitingForArbiter)
	cli, err := services.Arbiter(ctx, f)
	if err != nil {
		return fmt.Errorf("regions-file: arbiter: %w", err)
	}
	defer func() {
		if err != nil {
			_ = cli.Close() // err has the cause
		} else {
			s.onClose(cli.Close)
		}
	}()
	secure, err := s.branchTLS()
	if err != nil {
		return err
	}
	parts := &partCounter{s: s}
	cli.KV = countedKV{cli.KV, parts}
	s.regions = &regions{file: f, client: cli, parts: parts, takeover: takeover.New(), arbiter: arbiter.New(cli, s.log), http: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: dial.Dialer{}.DialContext, TLSClientConfig: secure, MaxIdleConnsPerHost: 128}}}
	s.signIn.StoreSignOuts(cli, arbiter.Prefix+"table/signed-out/")
	s.regions.admin = s.peerClient()
	s.regions.place, err = place.New(ctx, s.regions.takeover.WithCallbacks(place.Config{
		Self: c.Region, Topology: f, Arbiter: s.regions.arbiter, Forward: forwarder{s}, HTTP: s.regions.http, Dial: dial.Dialer{}.DialContext, Log: s.log,
		Databases: ownDatabases{s}, WatchDelivery: parts.watchDelivery, AllAdoptLive: s.allAdoptLive, SkipCommitChecks: c.SkipCommitChecks, Survive: c.SurvivesRegion(), OutcomesLast: c.KeepOutcomes / 2, RoundEnded: tasks.RoundEnded,
	}))
	if err == nil {
		s.regions.identity, err = s.regions.arbiter.Identity(ctx)
	}
	if err == nil { // Requests may arrive before the registry's watch has answered.
		err = s.regions.place.Registry().Refresh(ctx)
	}
	if errors.Is(err, arbiter.ErrNoDeployment) {
		return fmt.Errorf("regions-file: %w", err)
	}
	return err
}

// peerClient follows no redirect, which would get the token.
func (s *Server) peerClient() *http.Client {
	return &http.Client{Timeout: 10 * time.Second, Transport: s.peerTransport(), CheckRedirect: adminclient.NoRedirect}
}

// peerTransport asks the other regions' admin addresses: by this coordinator's certificate, or with LOCKSTEP_TOKEN.
func (s *Server) peerTransport() http.RoundTripper {
	transport := &http.Transport{DialContext: dial.Dialer{}.DialContext, ForceAttemptHTTP2: s.certs == nil, MaxIdleConnsPerHost: 16}
	if s.certs != nil {
		transport.DialTLSContext = s.certs.DialPeer
	}
	return withToken{token: os.Getenv("LOCKSTEP_TOKEN"), next: transport}
}

// withToken adds a token to requests.
type withToken struct {
	token string
	next  http.RoundTripper
}

// RoundTrip is http.RoundTripper's.
func (b withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

// forwarder is the peers' client, which is made later.
type forwarder struct{ s *Server }

// Forward is engine.Forwarder's.
func (f forwarder) Forward(ctx context.Context, to engine.Member, req engine.Request) (engine.Reply, error) {
	return f.s.peers.Forward(ctx, to, req)
}

// beyond is the engine's view of the other regions; nil where there are none.
func (s *Server) beyond() engine.Regions {
	if s.regions == nil {
		return nil
	}
	return s.regions.place
}

// resolver gives branch calls their addresses by the homes of their accounts; nil where there is one region.
func (s *Server) resolver() func(*engine.Call) (*engine.Call, error) {
	if s.regions == nil {
		return nil
	}
	return s.regions.place.Resolve
}

// buildRegions makes what replicates; the runner is there.
func (s *Server) buildRegions() error {
	if s.regions == nil {
		return nil
	}
	r, dep := s.regions, s.regions.place.Deployment()
	own := r.file.Regions[s.cfg.Region]
	ours, err := services.Kafka(r.file, s.cfg.Region, r.identity)
	if err != nil {
		return err
	}
	cfg := replica.Config{
		Kafka: ours.Options, Retention: own.KafkaRetention, Region: s.cfg.Region, Index: r.place.Index(), Journal: s.journal, Brokers: own.Kafka, Partitions: r.file.Partitions, HTTP: r.admin,
		Owners: r.place.Owners, Seals: r.arbiter.Seals, AllSeals: r.arbiter.AllSeals, Live: func() eventlog.Live {
			open, backlog := s.runner.Counts()
			return eventlog.Live{Member: s.member.ID, Open: open, Unpublished: backlog}
		},
		Mine: s.mine, Publishes: s.publishes, OwnersChanged: r.place.Changed, NotCurrent: r.notCurrent, Shared: !s.cfg.Embedded, Registerer: s.metrics.Registry(), Log: s.log,
	}
	if cfg.Peers, err = s.replicationPeers(&dep, r.file, r.identity); err != nil {
		return err
	}
	r.place.SetRegions(dep, withoutRemoved(r.file, &dep))
	r.applier = applier.New(applier.Config{
		Self: s.cfg.Region, Journal: polledJournal{s.journal.Merged(), s.databases}, Invoker: s.tracer.Calls(s.invoker), Table: r.place.Registry().Table, Owners: r.place.Owners,
		Ends:    func(each func(origin, slot int, seq uint64)) { r.replica.Ends(each) },
		Applies: s.applies, Skips: ownDatabases{s}.skipsEffects, RoundEnded: tasks.RoundEnded, Log: s.log,
	})
	cfg.Durable, cfg.Cut, cfg.Advanced = r.applier.Told, r.applier.Back, r.applier.Wake
	cfg.RoundEnded = tasks.RoundEnded
	cfg.KafkaIsOptional = s.cfg.SurvivesRegion()
	cfg.KnownSeals = s.knownSeals(r.identity.ID, r.place.Deployment)
	cfg.RecordFormat = func() int { return commonRecordFormat(s.runner.View()) }
	r.replica, err = replica.New(cfg)
	if err != nil {
		return err
	}
	r.takeover.Dependencies = takeover.Dependencies{
		Region: s.cfg.Region, Regions: r.addresses, Log: s.log, Admin: r.admin, Participants: r.http,
		Arbiter: r.arbiter, Journal: s.journal.Merged(), Store: s.regionStore(), Invoker: s.invoker, Runner: s.runner, Place: r.place, Replica: r.replica, Applier: r.applier, Planner: s.planner,
	}
	r.floors = &floors.Service{Region: s.cfg.Region, Regions: r.addresses, Log: s.log, Admin: r.admin, Journal: s.journal, Runner: s.runner, Place: r.place}
	return errors.Join(s.buildProber(), s.gaugeArbiter())
}

// gaugeArbiter shows how full the arbiter is.
func (s *Server) gaugeArbiter() error {
	gauge := func(name, help string, of func(engine.Usage) int64) error {
		return s.metrics.Registry().Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(of(s.regions.place.Usage())) }))
	}
	return errors.Join(
		gauge("lockstep_arbiter_used_bytes", "Bytes in use in the arbiter's fullest member.", func(u engine.Usage) int64 { return u.UsedBytes }),
		gauge("lockstep_arbiter_quota_bytes", "Bytes at which the arbiter refuses writes; 0 where there is no limit.", func(u engine.Usage) int64 { return u.QuotaBytes }),
	)
}

// RegionStatus is what GET /v1/region/status answers.
type RegionStatus adminclient.RegionStatus

func (s *Server) mountRegions(mux *http.ServeMux) {
	if s.regions == nil {
		return
	}
	r := s.regions
	r.replica.Mount(mux)
	r.seed.Mount(mux, respondJSON)
	s.mountMoves(mux)
	s.mountSettlement(mux)
	held := records{s.regionStore(), s.journal}
	(&reconcile.Served{Journal: s.journal, Index: r.place.Index(), Keeps: s.cfg.KeepOutcomes, Bodies: s.cfg.KeepFinished, AwaitsScans: s.awaitsScans, Topic: r.replica, TopicIsOptional: s.cfg.SurvivesRegion(), Live: held.live, LiveIn: held.liveIn, Audited: func(ctx context.Context, act string, err error, args ...any) {
		admin.AuditOf(ctx, s.log, act, err, args...)
	}}).Mount(mux)
	mux.HandleFunc("GET "+witness.Path, s.serveStores)
	mux.HandleFunc("GET "+paths.Route, s.servePaths)
	mux.HandleFunc("POST "+adminclient.LiftBoundPath, s.serveLiftBound)
	mux.HandleFunc("GET "+health.Path, s.serveComponents)
	mux.HandleFunc("GET /v1/region/holds", s.regions.takeover.ServeHolds)
	mux.HandleFunc("GET "+adminclient.AppliedPath, s.serveApplied)
	mux.HandleFunc("GET "+floors.HeldPath, func(w http.ResponseWriter, req *http.Request) {
		held, err := r.floors.Held(req.Context())
		respondJSON(w, req, held, err)
	})
	mux.HandleFunc("GET /v1/region/accounts", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(s.runner.AdoptionStatus()) // fails only if the caller has disconnected
	})
	mux.HandleFunc("POST "+adminclient.GiveUpPath, func(w http.ResponseWriter, req *http.Request) {
		var next []int
		for _, text := range req.URL.Query()["slot"] {
			n, err := strconv.Atoi(text)
			if err != nil || n < 0 || n >= slot.Count {
				http.Error(w, fmt.Sprintf("slot: %q is not 0 to %d", text, slot.Count-1), http.StatusBadRequest)
				return
			}
			next = append(next, n)
		}
		s.runner.GiveUpRecords(next...)
		respondJSON(w, req, struct{}{}, nil)
	})
	mux.HandleFunc("POST /v1/region/unstop", func(w http.ResponseWriter, req *http.Request) {
		serveUnstop(r.place.Deployment(), r.replica.Unstop, s.log)(w, req)
	})
	servesSince := time.Now()
	mux.HandleFunc("GET /v1/region/status", func(w http.ResponseWriter, _ *http.Request) {
		st := RegionStatus{Status: r.replica.Status(), Member: s.member.ID, Version: s.version, NowMillis: time.Now().UnixMilli(), Slots: map[slot.Status]int{}, ArbiterMillis: -1, Applied: r.applier.Applied(), ApplyLag: r.applier.Lag(), ApplyStuck: r.applier.Stuck()}
		if m := r.place.Owners(); m != nil {
			for _, o := range m {
				if o.Region != s.cfg.Region {
					continue
				}
				st.Slots[o.Status]++
				if o.Lost != 0 {
					st.Unsettled++
				}
			}
		}
		holds := s.runner.LocalSlots()
		for n := range slot.Count {
			if holds(n) {
				st.Held++
			}
		}
		// Another coordinator may have completed a slot's recovery.
		st.Diverged = slices.DeleteFunc(r.place.Diverged(), func(d place.Diverged) bool { return !s.runner.Recovering(d.Slot) })
		st.Deployment = r.identity.ID
		s.addFailures(&st)
		st.Connections = s.troubledConnections()
		st.UpMillis = time.Since(servesSince).Milliseconds()
		st.TaskSuccessMillis = s.tasks.LastSuccessMillis()
		st.SlowJournal = s.journal.SlowWrites()
		st.BoundLiftedMillis = s.boundLiftedFor().Milliseconds()
		st.ReadsRecordFormat = commonRecordFormat(s.runner.View())
		st.KeepFinishedMillis, st.KeepOutcomesMillis = s.cfg.KeepFinished.Milliseconds(), s.cfg.KeepOutcomes.Milliseconds()
		s.addJournalDamage(&st)
		st.Paths, st.Stuck = s.paths.Paths(), s.runner.Stuck()
		st.WantsSurvival = s.cfg.SurvivesRegion()
		st.ArbiterRestored = r.place.ArbiterRestored()
		if err := s.lagging(); err != nil {
			st.Lagging = err.Error()
		}
		st.Incomplete = s.regions.takeover.IncompleteAccounts()
		st.Returning, st.StoreEmpty = s.runner.Returning()
		st.Unadopted = s.runner.Unadopted()
		if adoption := s.runner.AdoptionStatus(); len(adoption.Without(adoption.Skipped).Failed) == 0 {
			st.UnadoptedBy = strings.Join(adoption.Skipped, " and ")
		}
		st.ArbiterPercent, st.ArbiterFull = r.place.Usage().Percent(), r.place.Usage().Full()
		if at := r.place.Heard(); at != 0 {
			st.ArbiterMillis = time.Now().UnixMilli() - at
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(st) // the caller has left, then
	})
	mux.HandleFunc("GET /v1/region/epochs", func(w http.ResponseWriter, req *http.Request) {
		marks, err := s.journal.Marks(req.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		epochs := s.runner.Epochs()
		for _, m := range marks {
			epochs[m.Slot] = max(epochs[m.Slot], slot.Epoch(m.Epoch))
		}
		seals := map[int][]slot.Seal{}
		for i := range r.place.Deployment().Regions {
			cuts, err := s.journal.Cuts(req.Context(), i+1)
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			for n, seal := range cuts {
				seals[n] = append(seals[n], seal)
			}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"epochs": epochs, "owners": r.place.Owners(), "seals": seals}) // the caller has left, then
	})
	// GET /region/ready is for load balancers: 200 only where begins are accepted.
	mux.HandleFunc("GET /region/ready", func(w http.ResponseWriter, _ *http.Request) {
		if !s.ready() || !s.runner.Accepts() || s.mayBeDeposed() || s.isLeaving() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
}

// serveUnstop lets the chain of another region's slot go on, after what stopped it was repaired.
func serveUnstop(dep arbiter.Deployment, unstop func(ctx context.Context, origin, n int) (bool, error), log *slog.Logger) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		origin := dep.Index(q.Get("origin"))
		if origin == 0 {
			http.Error(w, fmt.Sprintf("origin: %q is not one of %v", q.Get("origin"), dep.Regions), http.StatusBadRequest)
			return
		}
		n, err := strconv.Atoi(q.Get("slot"))
		if err != nil || n < 0 || n >= slot.Count {
			http.Error(w, fmt.Sprintf("slot: %q is not 0 to %d", q.Get("slot"), slot.Count-1), http.StatusBadRequest)
			return
		}
		was, err := unstop(r.Context(), origin, n)
		admin.AuditOf(r.Context(), log, "unstop", err, "origin", q.Get("origin"), "slot", n, "was_stopped", was)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]bool{"was_stopped": was}) // the caller has left, then
	}
}
