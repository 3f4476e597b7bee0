package schedules

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/internal/alter"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/sdktables"
)

// outcomeTable has a row for each transaction with postings. The row's id is a hash, so the entries supply its subjects.
const outcomeTable = "lockstep_outcome"

// postings has the subjects of the posted entries, by the id of their outcome and by branch.
type postings map[string]map[string]string

func readPostings(ctx context.Context, db string) (postings, error) {
	all := postings{}
	var participant string
	var f finding
	err := bench.Query(ctx, db, "SELECT participant, gid, branch_id FROM lockstep_entry WHERE state = 'posted'", []any{&participant, &f.Gid, &f.Branch}, func() {
		id := sdktables.OutcomeID(participant, f.Gid)
		if all[id] == nil {
			all[id] = map[string]string{}
		}
		all[id][f.Branch] = f.subject()
	})
	return all, err
}

// subjectsOf returns the branches whose barrier rows an outcome replaces.
// It returns none if one of them has no posted entry, because the row has then been altered before.
func (all postings) subjectsOf(row alter.Row) (subjects []string, _ error) {
	var r struct{ ID, Branches string }
	if err := json.Unmarshal(row, &r); err != nil {
		return nil, fmt.Errorf("decode a row of %s: %w", outcomeTable, err)
	}
	for _, branch := range slices.Sorted(maps.Keys(sdktables.ReplacedBranches(r.Branches))) {
		subject, isPosted := all[r.ID][branch]
		if !isPosted {
			return nil, nil
		}
		subjects = append(subjects, subject)
	}
	return subjects, nil
}
