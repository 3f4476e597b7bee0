package server

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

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
		s.metrics.Registry().Register(componentGauges{s}),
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
