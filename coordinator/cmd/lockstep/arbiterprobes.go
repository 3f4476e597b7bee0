package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// arbiterProbes answers health checks, which cannot present the client certificate that the member's own ports require.
type arbiterProbes struct {
	log *slog.Logger
	// member is nil until the member has joined a majority.
	member atomic.Pointer[arbiter.Running]
}

// listen does nothing for an empty address.
func (p *arbiterProbes) listen(address string) (stop func(), err error) {
	if address == "" {
		return func() {}, nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--health-addr: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /readyz", p.ready)
	server := &http.Server{Handler: mux, ReadTimeout: 5 * time.Second}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			p.log.Error("the health listener failed", "err", err)
		}
	}()
	return func() {
		if err := server.Close(); err != nil {
			p.log.Warn("could not close the health listener", "err", err)
		}
	}, nil
}

func (p *arbiterProbes) ready(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	if member := p.member.Load(); member == nil {
		http.Error(w, "not ready: waiting for a majority of the members", http.StatusServiceUnavailable)
	} else if err := member.CheckMajority(ctx); err != nil {
		http.Error(w, "not ready: no majority of the members answers: "+err.Error(), http.StatusServiceUnavailable)
	}
}
