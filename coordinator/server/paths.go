package server

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file connects package paths to requests, calls, reads and metrics.

// homeOf returns the region that owns a slot.
func (s *Server) homeOf(n int) string {
	if s.regions != nil {
		if owners := s.regions.place.Owners(); owners != nil {
			return owners[n].Region
		}
	}
	return s.cfg.Region
}

// countRequest also counts a failed request against the console's success rate, because it may never finish a transaction.
func (s *Server) countRequest(req engine.Request, took time.Duration, err error) {
	key := paths.Key{Kind: paths.Transactions, Entry: s.cfg.Region, Home: s.homeOf(slot.Of(string(req.Gid)))}
	if s.paths.Request(key, req, took, err) {
		s.control.activity.Failed(took)
	}
}

// countRead counts a read of accounts at a participant's database.
func (s *Server) countRead(database, home string, took time.Duration, err error) {
	key := paths.Key{Kind: paths.Calls, Entry: s.cfg.Region, Home: home, Participant: database}
	s.regions.parts.noteRead(database, home, took, err)
	if err == nil {
		s.paths.Succeeded(key)
		return
	}
	s.paths.Failed(key, err.Error())
	s.control.activity.Failed(took)
}

// countedCalls is an engine.Observer that passes every event on to another one.
type countedCalls struct {
	engine.Observer
	s *Server
}

// Called implements engine.Observer.
func (o countedCalls) Called(result engine.CallResult, fails int) {
	o.Observer.Called(result, fails)
	s, c := o.s, result.Call
	key := paths.Key{Kind: paths.Calls, Entry: s.cfg.Region, Home: s.homeOf(c.AccountSlot)}
	if p := s.participantAt(c.URL); p != nil {
		key.Participant = p.DatabaseOf(c.AccountSlot).Name
	} else {
		key.Participant = text.Host(c.URL)
	}
	s.paths.Call(key, result)
	if result.Outcome == txn.Stale {
		s.staleCallMillis.Store(time.Now().UnixMilli())
	}
}

// participantAt returns nil unless a URL is that of a registered participant.
func (s *Server) participantAt(url string) *registry.Participant {
	if s.regions == nil {
		return nil
	}
	table := s.regions.place.Registry().Table()
	if table == nil {
		return nil
	}
	p, _ := table.Split(url)
	return p
}

// buildProber requires regions.
func (s *Server) buildProber() error {
	r := s.regions
	secure, err := s.branchTLS()
	if err != nil {
		return err
	}
	r.branchTLS = secure
	r.plain = &http.Transport{DialContext: dial.Dialer{}.DialContext, TLSClientConfig: secure, DisableKeepAlives: true}
	r.fresh = &http.Client{Transport: s.databases.Transport(s.gate.Transport(r.plain))}
	r.prober = &paths.Prober{
		Tracker: &s.paths, Region: s.cfg.Region, Owners: r.place.Owners, Table: r.place.Registry().Table, Participant: s.probeParticipant,
		Read: func(ctx context.Context, n int) error {
			_, err := s.runner.Do(ctx, engine.Request{Gid: txn.Gid("{" + tagOf(n) + "}probe"), Want: engine.WantAccepted})
			return err
		},
	}
	return nil
}

// probeParticipant writes to a participant's database if its SDK can, and otherwise makes the best request that it serves.
func (s *Server) probeParticipant(ctx context.Context, database *registry.Participant, region string) (paths.Health, error) {
	if !hasAddress(database.Endpoints[region]) {
		return paths.Health{}, nil
	}
	health, err := paths.Health{}, paths.ErrNoProbe
	if database.Can != nil && database.Can.Fenced {
		health, err = paths.ProbeParticipant(ctx, s.regions.fresh, database.Endpoints[region])
	}
	if !errors.Is(err, paths.ErrNoProbe) {
		return health, err
	}
	if health, err = paths.ProbeCertificate(ctx, s.regions.branchTLS, database.Endpoints[region]); err == nil {
		there := *database
		there.Endpoints = map[string]string{s.cfg.Region: database.Endpoints[region]}
		_, err = s.regions.place.CheckParticipant(ctx, &there)
	}
	return health, err
}

func (s *Server) servePaths(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("probe") {
		s.regions.prober.ProbeAll(r.Context())
	}
	respondJSON(w, r, s.paths.Paths(), nil)
}

// pathWarnings is for lockstep status.
func (s *Server) pathWarnings() (warnings []string) {
	for _, path := range s.paths.Paths() {
		if problem := path.Problem(paths.Linger); problem != "" {
			warnings = append(warnings, path.String()+": "+problem)
		}
	}
	return warnings
}

var (
	pathLabels            = []string{"kind", "home", "participant"}
	pathFailingDesc       = prometheus.NewDesc("lockstep_path_failing", "1 while work that this coordinator sends on a path fails or stalls, or its probe does.", pathLabels, nil)
	participantExpiryDesc = prometheus.NewDesc("lockstep_participant_certificate_expiry_timestamp_seconds", "When the certificate of a participant in this region expires.", []string{"participant"}, nil)
)

// pathGauges reports the paths at each scrape.
type pathGauges struct{ s *Server }

// Describe implements prometheus.Collector.
func (pathGauges) Describe(to chan<- *prometheus.Desc) {
	to <- pathFailingDesc
	to <- participantExpiryDesc
}

// Collect implements prometheus.Collector.
func (g pathGauges) Collect(to chan<- prometheus.Metric) {
	registered := map[string]bool{"": true}
	if g.s.regions != nil {
		if table := g.s.regions.place.Registry().Table(); table != nil {
			for _, p := range slices.Concat(table.All(), table.Databases()) {
				registered[p.Name] = true
			}
		}
	}
	failing := map[paths.Key]bool{}
	for _, path := range g.s.paths.Paths() {
		if !registered[path.Participant] { // A client chose that host, and no client may write a label.
			path.Participant = "(unregistered)"
		}
		failing[path.Key] = failing[path.Key] || path.Problem(paths.Linger) != ""
	}
	for key, fails := range failing {
		to <- prometheus.MustNewConstMetric(pathFailingDesc, prometheus.GaugeValue, oneIf(fails), string(key.Kind), key.Home, key.Participant)
	}
	if g.s.regions == nil {
		return
	}
	for name, at := range g.s.regions.prober.CertificateExpiry() {
		to <- prometheus.MustNewConstMetric(participantExpiryDesc, prometheus.GaugeValue, float64(at.Unix()), name)
	}
}
