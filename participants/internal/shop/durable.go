package shop

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// This file finds out whether a commit survives the loss of a region.
//
// An order's log does not prove that: its home gets the confirm directly, while only the payer's region has the decision.
// The payer's own branch is confirmed in that region, and reaches any other only from a copy of the decision.
// A commit is therefore durable once two regions have posted that branch, or the only live region has.
// A region is live if it owns a slot and has not been failed over. One that does not answer is still live.

// answerPosted answers the questions among the keys of a read, and returns the other keys.
func (s *Service) answerPosted(ctx context.Context, keys []string, answers map[string]any) (others []string, _ error) {
	questions, byDatabase := map[barrier.BranchKey]string{}, map[*Service][]barrier.BranchKey{}
	for _, key := range keys {
		gid, branchID, account, ok := parsePosted(key)
		if !ok {
			others = append(others, key)
			continue
		}
		database, err := s.databaseOf(account)
		if err != nil {
			return nil, err
		}
		k := barrier.BranchKey{Gid: gid, Branch: branchID}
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
func (s *Service) keepDurable(ctx context.Context, entries []Entry) (durable []Entry, _ error) {
	for page := range slices.Chunk(entries, batching.MaxKeys) {
		request := &client.ReadRequest{Participant: s.name, EveryRegion: true}
		for _, e := range page {
			request.Accounts = append(request.Accounts, e.question)
		}
		values, err := s.coordinator.Read(ctx, request)
		if err != nil {
			return nil, fmt.Errorf("ask the regions about %d commits: %w", len(page), err)
		}
		durable = append(durable, durableAmong(page, values)...)
	}
	return durable, nil
}

// durableAmong filters entries by every region's replies to their questions. An import has global durability.
func durableAmong(entries []Entry, replies []*client.AccountValue) (durable []Entry) {
	live, copies := liveRegions(replies), map[string]int{}
	for _, reply := range replies {
		if live[reply.GetRegion()] && isYes(reply) {
			copies[reply.GetAccount()]++
		}
	}
	for _, e := range entries {
		if n := copies[e.question]; e.Imported || n >= 2 || n == 1 && len(live) == 1 || mutant.On(mutant.BookBeforeDurable) {
			durable = append(durable, e)
		}
	}
	return durable
}
