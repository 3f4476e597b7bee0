package server

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file implements --participant-databases. The region's etcd holds the bindings, and its members are the witnesses.

// ownAdmin is the address at which a coordinator calls its own admin routes, without credentials.
const ownAdmin = "http://this-coordinator"

func (s *Server) witnessWithoutArbiter() (with participantstore.Dependencies, _ error) {
	table, err := access.ParseDatabases(s.cfg.Region, s.cfg.ParticipantDatabases)
	if err != nil {
		return with, fmt.Errorf("participant-databases: %w", err)
	}
	secure, err := s.branchTLS()
	if err != nil {
		return with, err
	}
	const timeout = 10 * time.Second
	return participantstore.Dependencies{
		Regions: s.memberAddresses, Table: func() *registry.Table { return table }, Changed: func() <-chan struct{} { return nil },
		Arbiter:      arbiter.New(s.etcd, s.log),
		Admin:        &http.Client{Timeout: timeout, Transport: memberTransport{s, s.peerTransport()}, CheckRedirect: adminclient.NoRedirect},
		Participants: &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: dial.Dialer{}.DialContext, TLSClientConfig: secure}},
	}, nil
}

// memberAddresses returns the admin addresses of the region's coordinators. Each is on the host that its member advertises.
func (s *Server) memberAddresses() map[string]topology.Region {
	scheme, addresses := "http://", []string{ownAdmin}
	if s.certs != nil {
		scheme = "https://"
	}
	if view := s.runner.View(); view != nil {
		for _, member := range view.Members {
			host, _, hostErr := net.SplitHostPort(member.GRPC)
			_, port, portErr := net.SplitHostPort(member.Admin)
			if member.ID != s.member.ID && hostErr == nil && portErr == nil {
				addresses = append(addresses, scheme+net.JoinHostPort(host, port))
			}
		}
	}
	return map[string]topology.Region{s.cfg.Region: {Admin: addresses}}
}

// memberTransport serves ownAdmin in this process.
type memberTransport struct {
	s      *Server
	others http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t memberTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme+"://"+r.URL.Host != ownAdmin {
		return t.others.RoundTrip(r)
	}
	mux := http.NewServeMux()
	t.s.mountParticipantStores(mux)
	return adminclient.InProcess(mux).HTTP.Transport.RoundTrip(r)
}

// participantStoreWarnings is for lockstep status. With regions, lockstep region status reports the databases.
func (s *Server) participantStoreWarnings() (warnings []string) {
	if s.databases == nil || s.regions != nil {
		return nil
	}
	for site, problem := range s.databases.Problems() {
		if problem.Cause == storecheck.NewServer {
			warnings = append(warnings, fmt.Sprintf("participant %s cannot be used: %s", site.Database, problem))
			continue
		}
		warnings = append(warnings, fmt.Sprintf("participant %s cannot be used: %s; start it on the right database, or run lockstep participant recover %[1]s --reason TICKET", site.Database, problem))
	}
	bindings := s.databases.Bindings()
	for _, p := range s.databases.Table().All() {
		if bindings[participantstore.Site{Region: s.cfg.Region, Database: p.Name}].ID == "" {
			warnings = append(warnings, "the database of participant "+p.Name+" is not checked: it has not answered yet, has an older SDK or several databases, or may not use lockstep_store")
		}
	}
	slices.Sort(warnings)
	return warnings
}
