package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// probeTimeout limits the probes of one scrape or status request.
const probeTimeout = 2 * time.Second

// probeComponents checks the region's participants and the arbiter's members. It also counts blocked accounts by participant.
func (s *Server) probeComponents(ctx context.Context) (components []health.Component, blocked map[string]int) {
	caller := ctx
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	blocked = map[string]int{}
	began := time.Now()
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, part := range s.regions.place.Registry().Table().Databases() {
		if !hasAddress(part.Endpoints[s.cfg.Region]) {
			continue
		}
		probes.Go(func() {
			ended := s.regions.parts.watchProbe(part.Name)
			n, err := s.regions.place.CheckParticipant(ctx, &part)
			s.connections.Note(health.Target{Kind: health.Database, Region: s.cfg.Region, Name: part.Name}, time.Since(began), err)
			component := s.participantComponent(ctx, &part, err)
			if errors.Is(caller.Err(), context.Canceled) { // A status request or a scrape was given up.
				ended(nil)
			} else {
				ended(&component)
			}
			component.Cause = access.MaskURLs(component.Cause) // Viewers can read it.
			mu.Lock()
			defer mu.Unlock()
			components = append(components, component)
			if err == nil && part.Movable() {
				blocked[part.Name] = n
			}
		})
	}
	members := s.probeMembers(ctx)
	probes.Wait()
	markOverloaded(components, func(name string) paths.Progress {
		return s.paths.Progress(paths.Key{Kind: paths.Calls, Entry: s.cfg.Region, Home: s.cfg.Region, Participant: name}, began)
	})
	for endpoint, err := range members {
		components = append(components, health.Observed(health.ArbiterMember, "", endpoint, err))
	}
	slices.SortFunc(components, func(a, b health.Component) int { return cmp.Compare(a.String(), b.String()) })
	return components, blocked
}

// timeoutsPerSuccess separates an overloaded participant from one that serves almost nobody.
const timeoutsPerSuccess = 20

// markOverloaded marks the participants that are only slow.
// One that commits calls while its probe waits shows an overload, even if most calls time out.
// That also excuses an idle one, which may share its servers.
func markOverloaded(components []health.Component, progress func(name string) paths.Progress) {
	var slow []*health.Component
	isOverloaded := false
	for i, c := range components {
		recent := progress(c.Name)
		failed := recent.Failed
		if !recent.HasCommitted || recent.TimedOut > timeoutsPerSuccess*recent.Succeeded {
			failed += recent.TimedOut
		}
		if c.HasTimedOut && failed <= recent.Succeeded {
			slow = append(slow, &components[i])
			isOverloaded = isOverloaded || recent.HasCommitted
		}
	}
	for _, c := range slow {
		c.Overloaded = isOverloaded
	}
}

// hasAddress is false for a missing endpoint, and for a name that service discovery resolves.
func hasAddress(endpoint string) bool {
	address, _, _ := strings.Cut(strings.TrimPrefix(endpoint, "grpcs://"), "/")
	_, port, err := net.SplitHostPort(address)
	return address == "http:" || address == "https:" || err == nil && port != ""
}

func (s *Server) serveComponents(w http.ResponseWriter, r *http.Request) {
	stalls := make(chan map[string]health.Component, 1)
	go func() { stalls <- s.stalledParticipants(r.Context()) }()
	components, _ := s.probeComponents(r.Context())
	s.explainSilence(r.Context(), components)
	explainStalls(components, <-stalls)
	s.markFencesAhead(r.Context(), components)
	respondJSON(w, r, components, nil)
}

var (
	blockedDesc       = prometheus.NewDesc("lockstep_accounts_blocked", "Accounts that a participant in this region has blocked.", []string{"participant"}, nil)
	participantUpDesc = prometheus.NewDesc("lockstep_participant_up", "1 if the participant answered its probe.", []string{"participant"}, nil)
	memberUpDesc      = prometheus.NewDesc("lockstep_arbiter_member_up", "1 if the member answers, has a leader and has no alarm.", []string{"member"}, nil)
	memberExpiryDesc  = prometheus.NewDesc("lockstep_arbiter_certificate_expiry_timestamp_seconds", "When the member's certificate expires; +Inf without TLS.", []string{"member"}, nil)
	atRiskDesc        = prometheus.NewDesc("lockstep_slots_at_risk", "This region's slots under each at-risk policy.", []string{"policy"}, nil)
)

// componentGauges probes the components at each scrape.
type componentGauges struct{ s *Server }

func (componentGauges) Describe(to chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{blockedDesc, participantUpDesc, memberUpDesc, memberExpiryDesc, atRiskDesc} {
		to <- desc
	}
}

func (g componentGauges) Collect(to chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, label string) {
		to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, label)
	}
	components, blocked := g.s.probeComponents(context.Background())
	var handshakes sync.WaitGroup
	for _, c := range components {
		if c.Kind == health.Participant {
			gauge(participantUpDesc, oneIf(c.Up), c.Name)
			continue
		}
		gauge(memberUpDesc, oneIf(c.Up), c.Name)
		if c.Up {
			handshakes.Go(func() {
				expiry, err := g.s.memberCertificateExpiry(c.Name, probeTimeout)
				if err != nil {
					g.s.log.Warn("could not read an arbiter member's certificate", "member", c.Name, "err", err)
				}
				gauge(memberExpiryDesc, expiry, c.Name)
			})
		}
	}
	for name, n := range blocked {
		gauge(blockedDesc, float64(n), name)
	}
	for policy, n := range g.s.slotsAtRisk() {
		gauge(atRiskDesc, float64(n), string(policy))
	}
	handshakes.Wait()
}

func (s *Server) slotsAtRisk() map[slot.Policy]int {
	owners := s.regions.place.Owners()
	if owners == nil {
		return nil
	}
	counts := map[slot.Policy]int{slot.Block: 0, slot.Limit: 0, slot.Allow: 0}
	for _, slots := range owners.AtRisk() {
		for _, n := range slots {
			if owners[n].Region == s.cfg.Region {
				counts[owners[n].Risk.Policy]++
			}
		}
	}
	return counts
}

// memberCertificateExpiry returns Unix seconds. It connects anew, because an open connection would not show a renewal.
func (s *Server) memberCertificateExpiry(endpoint string, limit time.Duration) (float64, error) {
	f := s.regions.file
	address, https := strings.CutPrefix(endpoint, "https://")
	if strings.HasPrefix(endpoint, "http://") || !https && f.ArbiterCa == "" && f.ArbiterCert == "" {
		return math.Inf(1), nil
	}
	config, err := auth.Client("", f.ArbiterCa, f.ArbiterCert, f.ArbiterKey, slog.New(slog.DiscardHandler))
	if err != nil {
		return 0, err
	}
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: limit}, "tcp", address, config)
	if err != nil {
		return 0, err
	}
	return float64(conn.ConnectionState().PeerCertificates[0].NotAfter.Unix()), conn.Close()
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
