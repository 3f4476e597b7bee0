package server

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// blockedTimeout limits a scrape's requests to the participants.
const blockedTimeout = 2 * time.Second

// registerGauges exports certificate expiry and the state of the region's accounts.
func (s *Server) registerGauges(context.Context) error {
	c := s.cfg
	files := map[string]string{"tls-cert": c.TlsCert, "tls-client-ca": c.TlsClientCa, "etcd-cert": c.EtcdCert, "etcd-ca": c.EtcdCa,
		"branch-cert": c.BranchCert, "branch-ca": c.BranchCa, "oidc-ca": c.OidcCa}
	r := s.regions
	if r == nil {
		return s.metrics.WatchCertificates(files, s.log)
	}
	files["arbiter-cert"], files["arbiter-ca"] = r.file.ArbiterCert, r.file.ArbiterCa
	for name, region := range r.file.Regions {
		files[name+".kafka-cert"], files[name+".kafka-ca"] = region.KafkaCert, region.KafkaCa
	}
	gauge := func(name, help string, value func() float64) error {
		return s.metrics.Registry().Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	return errors.Join(
		s.metrics.WatchCertificates(files, s.log),
		s.metrics.Registry().Register(blockedAccounts{s}),
		gauge("lockstep_replica_lag_events", "Events that the journal has and this region's participants have not applied.",
			func() float64 { return float64(r.applier.Lag()) }),
		gauge("lockstep_replica_failing_accounts", "Accounts whose replication keeps failing, up to 200.",
			func() float64 { return float64(len(s.regions.takeover.IncompleteAccounts())) }),
		gauge("lockstep_slots_unadopted", "Slots that moved to this coordinator and whose accounts could not be adopted.",
			func() float64 { return float64(len(s.runner.Unadopted())) }),
		gauge("lockstep_arbiter_heard_seconds", "Time since the arbiter last answered.", func() float64 {
			if at := r.place.Heard(); at != 0 {
				return time.Since(time.UnixMilli(at)).Seconds()
			}
			return math.Inf(1)
		}),
	)
}

var (
	blockedDesc       = prometheus.NewDesc("lockstep_accounts_blocked", "Accounts that a participant in this region has blocked.", []string{"participant"}, nil)
	participantUpDesc = prometheus.NewDesc("lockstep_participant_up", "1 if the participant answered the request for its blocked accounts.", []string{"participant"}, nil)
)

// blockedAccounts asks the region's movable participants at each scrape. Only a move can block an account.
type blockedAccounts struct{ s *Server }

func (blockedAccounts) Describe(to chan<- *prometheus.Desc) {
	to <- blockedDesc
	to <- participantUpDesc
}

func (b blockedAccounts) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), blockedTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for _, part := range b.s.regions.place.Registry().Table().Databases() {
		if !part.Movable() || part.Endpoints[b.s.cfg.Region] == "" {
			continue
		}
		requests.Go(func() {
			up := 0.0
			if accounts, err := b.s.regions.place.BlockedAccounts(ctx, &part); err != nil {
				b.s.log.Warn("could not count blocked accounts", "participant", part.Name, "err", err)
			} else {
				up = 1
				to <- prometheus.MustNewConstMetric(blockedDesc, prometheus.GaugeValue, float64(len(accounts)), part.Name)
			}
			to <- prometheus.MustNewConstMetric(participantUpDesc, prometheus.GaugeValue, up, part.Name)
		})
	}
	requests.Wait()
}
