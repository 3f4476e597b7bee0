package settlement

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/place"
)

const (
	requestsAtOnce = 16
	// branchesPerRequest keeps an answer within the size that request reads.
	branchesPerRequest = 8
)

// inspect returns the postings with their current state.
//
// It asks all databases at once. A settlement that times out keeps its postings but repeats its inspections,
// so inspections that took a round trip each could keep it from ever finishing.
func (s *Settler) inspect(ctx context.Context, state *txn.State, postings []Posting) ([]Posting, error) {
	postings = slices.Clone(postings)
	byEndpoint := map[string][]*Posting{}
	for i, p := range postings {
		byEndpoint[p.endpoint] = append(byEndpoint[p.endpoint], &postings[i])
	}
	var group errgroup.Group
	group.SetLimit(requestsAtOnce)
	for _, all := range byEndpoint {
		for some := range slices.Chunk(all, branchesPerRequest) {
			group.Go(func() error { return s.inspectDatabase(ctx, state.Gid, some) })
		}
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return postings, nil
}

// inspectDatabase sets Found in postings that share an endpoint.
func (s *Settler) inspectDatabase(ctx context.Context, gid txn.Gid, postings []*Posting) error {
	var keys []map[string]any
	for _, p := range postings {
		keys = append(keys, map[string]any{"gid": gid, "branch": p.Branch})
	}
	var answers []struct {
		Ops       map[string]string
		Forgotten bool
		Books     *struct {
			State   string
			Entries []place.Effect
		}
	}
	if err := s.request(ctx, postings[0].endpoint+"/lockstep/inspect", keys, &answers); err != nil {
		return fmt.Errorf("%s: %w", postings[0], err)
	}
	if len(answers) != len(keys) {
		return fmt.Errorf("%s: /lockstep/inspect returned %d results for %d branches", postings[0], len(answers), len(keys))
	}
	for i, p := range postings {
		if books := answers[i].Books; books != nil {
			p.booked = books.Entries
		}
		switch a := answers[i]; {
		case a.Forgotten && a.Books != nil && a.Books.State == Posted:
			p.Found = Posted
		case a.Forgotten:
			return fmt.Errorf("%s: %w: its barrier rows have been cleaned", p, ErrManual)
		case a.Ops["cancel"] != "", a.Ops["compensate"] != "":
			p.Found = cancelled
		case a.Ops["action"] == "action", a.Ops["confirm"] != "" && (a.Books == nil || a.Books.State == Posted):
			p.Found = Posted
		default:
			p.Found = missing
		}
	}
	return nil
}

// requirePosted fails unless every posting was found posted.
func requirePosted(postings []Posting) error {
	for i, p := range postings {
		if p.Found != Posted {
			return fmt.Errorf("%s is still %s", &postings[i], p.Found)
		}
	}
	return nil
}
