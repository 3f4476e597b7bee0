package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/lockstep-tx/lockstep/coordinator/internal/discovery"
)

// This file connects the coordinator to the network's service registry and HTTP proxy.

// register lists the coordinator in the registry until ctx ends.
func (s *Server) register(ctx context.Context) error {
	if s.cfg.RegisterAs == "" {
		return nil
	}
	if s.isCopy() {
		s.log.Warn("a restored copy ignores --register-as, because the original's clients would find it")
		return nil
	}
	registry, err := discovery.ParseRegistry(s.cfg.Registry)
	if err != nil {
		return fmt.Errorf("registry: %w", err)
	}
	discovery.Register(ctx, registry, discovery.Instance{ID: s.member.ID, Name: s.cfg.RegisterAs, Address: s.member.GRPC, TLS: s.certs != nil}, s.ready, s.log)
	return nil
}

// branchProxy returns nil for direct calls.
func (s *Server) branchProxy() func(*http.Request) (*url.URL, error) {
	if s.cfg.BranchProxy {
		return http.ProxyFromEnvironment
	}
	if cmp.Or(os.Getenv("HTTP_PROXY"), os.Getenv("http_proxy"), os.Getenv("HTTPS_PROXY"), os.Getenv("https_proxy")) != "" {
		s.log.Warn("HTTP_PROXY or HTTPS_PROXY is set, but branches are called directly; pass --branch-proxy to use the proxy, as DTM does")
	}
	return nil
}
