package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// auditedRow is a row of a malformed branch.
type auditedRow struct {
	Row
	id       int64
	unissued bool
}

// explainMalformed names the wrong fields of each branch. A list is empty if the rows were corrected meanwhile.
func (b *Barrier) explainMalformed(ctx context.Context, keys []BranchKey) ([][]rowdiff.Difference, error) {
	byBranch := map[BranchKey][]auditedRow{}
	query := "SELECT " + rowColumns + ", id, coalesce(" + b.unissuedID() + ", FALSE) FROM " + b.Table() + " r WHERE gid " + bulk.Keys + " ORDER BY op"
	err := bulk.Select(ctx, Reading(b.db), b.rows(), query, nil, distinctGids(keys), func(rows *sql.Rows) error {
		var r auditedRow
		err := rows.Scan(append(r.fields(), &r.id, &r.unissued)...)
		byBranch[r.Key()] = append(byBranch[r.Key()], r)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the rows of %d malformed branches: %w", len(keys), err)
	}
	var all [][]rowdiff.Difference
	for _, k := range keys {
		var found []rowdiff.Difference
		for _, r := range byBranch[k] {
			found = append(found, r.differences(byBranch[k])...)
		}
		all = append(all, found)
	}
	return all, nil
}

// differences repeats the conditions of Audit.Malformed for one of a branch's rows.
func (r auditedRow) differences(branch []auditedRow) (found []rowdiff.Difference) {
	field := func(column string) string { return fmt.Sprintf("barrier.%s (%s row)", column, r.Op) }
	if r.unissued {
		found = append(found, rowdiff.Of(field("id"), r.id, "an id that the database has issued"))
	}
	if r.TransType != "tcc" && r.TransType != "workflow" {
		found = append(found, rowdiff.Of(field("trans_type"), r.TransType, "tcc"))
	}
	if r.Reason != r.Op && (r.Op != OpTry || r.Reason != OpCancel && r.Reason != OpFence) {
		found = append(found, rowdiff.Of(field("reason"), r.Reason, r.Op))
	}
	partner := map[string]string{OpTry: OpCancel, OpCancel: OpTry}[r.Op]
	if r.Reason == OpCancel && partner != "" && !slices.ContainsFunc(branch, func(o auditedRow) bool { return o.Op == partner && o.BarrierID == r.BarrierID }) {
		found = append(found, rowdiff.Lost(fmt.Sprintf("barrier (%s row)", partner)))
	}
	return found
}
