package shop

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// This file finds out whether a commit survives the loss of a region.
//
// An order's log does not prove that: its home gets the confirm directly, while only the payer's region has the decision.
// The payer's own branch is confirmed in that region, and reaches any other only from a copy of the decision.
// A commit is therefore durable once two regions have posted that branch, or the only live region has.
// A region is live if it owns a slot and has not been failed over. One that does not answer is still live.

// postedPrefix starts a key of /lockstep/read that asks about a branch. No account's id starts with it.
const postedPrefix = "posted "

// postedQuestion names the payer's branch. A gid has no spaces.
func (e event) postedQuestion() string {
	if e.Pay != nil {
		return postedPrefix + e.Gid + " 2 " + e.payer()
	}
	return postedPrefix + e.Gid + " 1 " + e.payer()
}

// answerPosted answers the questions among the keys of a read, and returns the other keys.
func (s *Service) answerPosted(ctx context.Context, keys []string, answers map[string]any) (others []string, _ error) {
	questions, byDatabase := map[barrier.BranchKey]string{}, map[*Service][]barrier.BranchKey{}
	for _, key := range keys {
		words := strings.SplitN(key, " ", 4)
		if !strings.HasPrefix(key, postedPrefix) || len(words) < 4 {
			others = append(others, key)
			continue
		}
		database, err := s.databaseOf(words[3])
		if err != nil {
			return nil, err
		}
		k := barrier.BranchKey{Gid: words[1], Branch: words[2]}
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

// keepDurable filters entries. An import has global durability.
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
		live := map[string]bool{}
		for _, v := range values {
			live[v.GetRegion()] = true
		}
		for _, v := range values {
			delete(live, v.GetFailedRegion())
		}
		copies := map[string]int{}
		for _, v := range values {
			if live[v.GetRegion()] && string(v.GetValue()) == "true" {
				copies[v.GetAccount()]++
			}
		}
		for _, e := range page {
			if n := copies[e.question]; e.Imported || n >= 2 || n == 1 && len(live) == 1 {
				durable = append(durable, e)
			}
		}
	}
	return durable, nil
}
