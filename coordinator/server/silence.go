package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file asks a second, simpler question where a probe has only timed out.

const secondProbeTimeout = 500 * time.Millisecond

// explainSilence changes only causes.
func (s *Server) explainSilence(ctx context.Context, components []health.Component) {
	ctx, cancel := context.WithTimeout(ctx, secondProbeTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i := range components {
		switch c := &components[i]; {
		case c.Kind == health.Participant && c.HasTimedOut:
			all.Go(func() { s.explainSilentParticipant(ctx, c) })
		case c.Kind == health.ArbiterMember && !c.Up:
			all.Go(func() { s.explainSilentMember(ctx, c) })
		}
	}
	all.Wait()
}

func (s *Server) explainSilentParticipant(ctx context.Context, c *health.Component) {
	if part := s.regions.place.Registry().Table().Named(c.Name); part != nil && registry.IsHTTP(part.Endpoints[c.Region]) {
		c.Cause = s.causeOfSilence(ctx, part)
	}
}

// causeOfSilence tells the process from its database, with a request that reads no store.
// It repeats the question of stalledParticipants, because the first probe may have occupied the only open connection.
func (s *Server) causeOfSilence(ctx context.Context, part *registry.Participant) string {
	stall := make(chan string, 1)
	go func() { stall <- s.readStall(ctx, part) }()
	endpoint := part.Endpoints[s.cfg.Region]
	if _, err := place.Probe(ctx, s.regions.fresh, endpoint); err == nil {
		return "its process runs, but gets no answer from its database: that is frozen, overloaded or cut off"
	}
	return cmp.Or(<-stall, "its process at "+text.Host(endpoint)+" gives no answer: it is frozen, overloaded, cut off or out of file descriptors")
}

// explainSilentMember checks the peer port, because a member serves no client until the others have accepted it.
func (s *Server) explainSilentMember(ctx context.Context, c *health.Component) {
	url, err := s.regions.arbiter.PeerURL(ctx, c.Name)
	if url != "" {
		_, err = s.memberCertificateExpiry(url, secondProbeTimeout)
	}
	if rejected, isRejected := errors.AsType[*tls.CertificateVerificationError](err); isRejected {
		c.Cause += "; the certificate at its peer address fails the check: " + rejected.Err.Error()
	}
}
