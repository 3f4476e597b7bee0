package server

import (
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file divides replication among a region's coordinators. It is harmless if two do the same work for a while.

// replicationWork is one coordinator's share under a view.
type replicationWork struct {
	view *engine.View
	// partitions are those that it reads from other regions. slots are those whose local events it publishes and applies.
	partitions []bool
	slots      [slot.Count]bool
}

// divideReplication gives a slot to its holder, which has its events in memory.
// Older releases publish whole partitions, so all coordinators do that while one of them is present.
func divideReplication(view *engine.View, self string, partitions int) *replicationWork {
	work := &replicationWork{view: view, partitions: make([]bool, partitions)}
	if view == nil {
		return work
	}
	ids := make([]string, len(view.Members))
	byHolder := true
	for i, m := range view.Members {
		ids[i] = m.ID
		byHolder = byHolder && m.PublishesHeldSlots
	}
	for partition := range work.partitions {
		work.partitions[partition] = slot.Prefer(partition, ids) == self
	}
	for n, holder := range view.Holders {
		switch {
		case !byHolder:
			work.slots[n] = work.partitions[n%partitions]
		case slices.Contains(ids, holder):
			work.slots[n] = holder == self
		default:
			work.slots[n] = slot.Prefer(n, ids) == self
		}
	}
	return work
}

func (s *Server) replicationWork() *replicationWork {
	view, work := s.runner.View(), s.regions.work.Load()
	if work == nil || work.view != view {
		work = divideReplication(view, s.member.ID, s.regions.file.Partitions)
		s.regions.work.Store(work)
	}
	return work
}

// mine reports whether this coordinator reads a partition of the other regions' topics.
func (s *Server) mine(partition int) bool { return s.replicationWork().partitions[partition] }

// publishes reports whether this coordinator publishes the region's events of a slot.
func (s *Server) publishes(n int) bool { return s.replicationWork().slots[n] }

// applies reports whether this coordinator applies a chain to the replicas. It does if it is the one that has the events in memory.
func (s *Server) applies(origin, n int) bool {
	if origin == s.regions.place.Index() {
		return s.publishes(n)
	}
	return s.mine(n % s.regions.file.Partitions)
}

// polledJournal lets the applier poll its positions cheaply.
type polledJournal struct {
	*journal.Merged
	witness *participantstore.Witness
}

// Applied implements applier.Journal.
func (j polledJournal) Applied(ctx context.Context) (map[[2]int]uint64, error) {
	return j.PollApplied(ctx)
}
