package balance

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// answerPosted answers the questions among the keys of a read, and returns the other keys.
func (s *Service) answerPosted(ctx context.Context, keys []string, answers map[string]any) (others []string, _ error) {
	questions, byDatabase := map[barrier.BranchKey]string{}, map[*Service][]barrier.BranchKey{}
	for _, key := range keys {
		q, ok := core.ParsePosted(key)
		if !ok {
			others = append(others, key)
			continue
		}
		database, err := s.databaseOf(q.Account)
		if err != nil {
			return nil, err
		}
		k := barrier.BranchKey{Gid: q.Gid, Branch: q.BranchID}
		questions[k] = key
		byDatabase[database] = append(byDatabase[database], k)
	}
	for database, branches := range byDatabase {
		posted, err := database.accounts.Posted(ctx, branches)
		if err != nil {
			return nil, err
		}
		for k, yes := range posted {
			answers[questions[k]] = yes
		}
	}
	return others, nil
}

// keepDurable returns the entries that survive the loss of a region.
func (s *Service) keepDurable(ctx context.Context, entries []core.Entry) (durable []core.Entry, _ error) {
	for page := range slices.Chunk(entries, batching.MaxKeys) {
		request := &client.ReadRequest{Participant: s.name, EveryRegion: true}
		for _, e := range page {
			request.Accounts = append(request.Accounts, e.Question)
		}
		values, err := s.coordinator.Read(ctx, request)
		if err != nil {
			return nil, fmt.Errorf("ask the regions about %d commits: %w", len(page), err)
		}
		durable = append(durable, core.DurableAmong(page, values)...)
	}
	return durable, nil
}
