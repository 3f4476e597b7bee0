// Package outcome defines what replaces the barrier rows of a replicated branch. Package replicated writes it, and package barrier reads it too.
//
// A transaction has one row in lockstep_outcome. Each line of that row has a Mark and a branch's id. All marks are part of the stored format.
package outcome

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// Mark starts a line of an outcome.
type Mark string

// The permanent marks say how a branch ended whose entry is compacted.
const (
	FoldedPosted Mark = "+"
	FoldedVoided Mark = "-"
)

// The other marks are written with a posted entry. They stand for the branch's barrier rows until that entry is compacted.
const (
	// Applied is a posting without a try.
	Applied Mark = "="
	// Confirmed and ConfirmedGlobal are postings of a hold, by the durability of its try.
	Confirmed       Mark = ">"
	ConfirmedGlobal Mark = "*"
)

// Line returns the line of a branch.
func (m Mark) Line(branch string) string { return string(m) + branch + "\n" }

func (m Mark) replacesRows() bool { return m == Applied || m == Confirmed || m == ConfirmedGlobal }

// MayBePermanentSQL is true for every row that has a permanent mark.
const MayBePermanentSQL = "(branches LIKE '%" + string(FoldedPosted) + "%' OR branches LIKE '%" + string(FoldedVoided) + "%')"

// Permanent returns the lines of a row that do not replace barrier rows.
func Permanent(lines string) string {
	var kept strings.Builder
	for line := range strings.Lines(lines) {
		if !Mark(line[:1]).replacesRows() {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// Key names a branch.
type Key struct{ Gid, Branch string }

// Outcome is what a row says about one branch. Either mark may be empty.
type Outcome struct{ Folded, Posted Mark }

// ReplacesRows reports whether the outcome stands for the branch's barrier rows.
func (o Outcome) ReplacesRows() bool { return o.Posted != "" && o.Folded != FoldedPosted }

func (o Outcome) with(m Mark) Outcome {
	switch {
	case m.replacesRows():
		o.Posted = m
	case m != FoldedVoided:
		o.Folded = FoldedPosted
	case o.Folded == "": // A settlement can post a branch that was cancelled here, but nothing cancels a posting.
		o.Folded = FoldedVoided
	}
	return o
}

// ID returns the id of a gid's row, or of an account's row in lockstep_checkpoint.
func ID(participant, name string) string {
	sum := sha256.Sum256([]byte(participant + "\n" + name))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// Read returns the outcomes of all branches of some transactions. The same gids, in any order, give the same query.
func Read(ctx context.Context, q bulk.Querier, table *bulk.Table, participant string, gids []string) (map[Key]Outcome, error) {
	byID, found := make(map[string]string, len(gids)), map[Key]Outcome{}
	for _, gid := range slices.Compact(slices.Clone(gids)) {
		byID[ID(participant, gid)] = gid
	}
	err := bulk.Select(ctx, q, table, "SELECT id, branches FROM lockstep_outcome WHERE id "+bulk.Keys, nil, slices.Sorted(maps.Keys(byID)), func(rows *sql.Rows) error {
		var id, lines string
		err := rows.Scan(&id, &lines)
		for line := range strings.Lines(lines) {
			k := Key{byID[id], strings.TrimSuffix(line[1:], "\n")}
			found[k] = found[k].with(Mark(line[:1]))
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the outcomes of %d transactions: %w", len(byID), err)
	}
	return found, nil
}
