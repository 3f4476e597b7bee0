package replica

import (
	"context"
	"errors"
	"net/http"
	"sync"
)

// This file lets a coordinator that cannot serve yet receive events, so that the other regions stay within their bounds.

// ReceivedPath reports how far such a coordinator's journal is. It is apart from the usual route, whose answer counts as a heartbeat.
const ReceivedPath = "/v1/region/received"

// errUnready means that a coordinator has answered 503.
var errUnready = errors.New("it does not serve")

// ReceiveOnly is Run without publishing, acknowledging or cutting the region's own events.
func (s *Service) ReceiveOnly(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	for _, o := range s.peers() {
		for part := range s.cfg.Partitions {
			all.Go(func() { s.pull(ctx, o, part) })
		}
	}
}

// ReceivedHandler serves ReceivedPath.
func (s *Service) ReceivedHandler() http.Handler { return s.ownDeployment(s.serveHeads) }

// askReceived learns only which of this region's events a peer has.
func (s *Service) askReceived(ctx context.Context, o *origin) error {
	raw, err := s.get(ctx, o, ReceivedPath)
	if err != nil {
		return err
	}
	a, err := decodeAnswer(raw)
	if err != nil {
		return err
	}
	return s.acknowledged(ctx, o.peer.Index, a.heads[s.cfg.Index])
}
