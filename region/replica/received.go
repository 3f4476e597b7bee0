package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file asks a peer what its journal has of this region's chains. It works before Run.

// Peers returns the names of the other regions that have not been removed, in order.
func (s *Service) Peers() (names []string) {
	for _, o := range s.peers() {
		names = append(names, o.peer.Name)
	}
	slices.Sort(names)
	return names
}

// Received returns the last event that a peer has of each of this region's chains, by slot.
func (s *Service) Received(ctx context.Context, peer string) (map[int]record.Head, error) {
	o, err := s.named(peer)
	if err != nil {
		return nil, err
	}
	body, err := s.get(ctx, o, "/v1/region/heads")
	if err != nil {
		return nil, err
	}
	a, err := decodeAnswer(body)
	if err != nil {
		return nil, fmt.Errorf("read the heads of region %s: %w", peer, err)
	}
	heads := map[int]record.Head{}
	for _, h := range a.heads[s.cfg.Index] {
		heads[h.Slot] = h.Head
	}
	return heads, nil
}

// EpochOf returns the epoch of an event of this region in a peer's journal, or 0 if the peer has trimmed or removed it.
func (s *Service) EpochOf(ctx context.Context, peer string, n int, seq uint64) (slot.Epoch, error) {
	o, err := s.named(peer)
	if err != nil {
		return 0, err
	}
	body, err := s.get(ctx, o, fmt.Sprintf("/v1/region/events?origin=%d&slot=%d&after=%d&limit=1", s.cfg.Index, n, seq-1))
	if errors.Is(err, errGone) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	events, err := decodeEvents(body)
	if err != nil || len(events) == 0 {
		return 0, err
	}
	return slot.Epoch(events[0].Epoch), nil
}
