package server

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tracing"
)

func (s *Server) openTracing(ctx context.Context) (err error) {
	c := s.cfg
	s.tracer, err = tracing.New(ctx, tracing.Config{Endpoint: c.OtlpEndpoint, Ratio: c.TraceSampleRatio, Region: c.Region, Member: s.member.ID, Version: s.version, Log: s.log})
	s.onClose(func() error { s.tracer.Close(); return nil })
	return err
}

// traced is the clients' engine with a span around each request.
type traced struct {
	*limited
	do tracing.DoFunc
}

func (s *Server) traceRequests(e *limited) traced { return traced{e, s.tracer.Requests(e.Do)} }

func (t traced) Do(ctx context.Context, req engine.Request) (engine.Reply, error) {
	return t.do(ctx, req)
}
