package sdktables

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/check"
)

// This file decodes lockstep_outcome. A transaction's row has lines of a one-byte mark and a branch id.
// In format 4, the line of a posted branch replaces its barrier rows.

// replacedOps has the barrier rows for which each mark stands.
var replacedOps = map[string][]string{"=": {"confirm"}, ">": {"try", "confirm"}, "*": {"try", "confirm"}}

// compactedMark ends the replacement of a branch's rows.
const compactedMark = "+"

// OutcomeID returns the id of a transaction's row in lockstep_outcome.
func OutcomeID(participant, gid string) string {
	sum := sha256.Sum256([]byte(participant + "\n" + gid))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// ReplacedBranches returns, by branch id, the marks of the lines that replace barrier rows.
func ReplacedBranches(lines string) map[string]string {
	marks := map[string]string{}
	for line := range strings.Lines(lines) {
		mark, branch := line[:1], strings.TrimSuffix(line[1:], "\n")
		if replacedOps[mark] != nil && !strings.Contains("\n"+lines, "\n"+compactedMark+branch+"\n") {
			marks[branch] = mark
		}
	}
	return marks
}

// barrierRows returns the stored rows, and those that outcomes replace. An outcome of an unknown transaction has its id as the gid.
func (t Tables) barrierRows(ctx context.Context, tx *sql.Tx) (all []check.Row, _ error) {
	gids := map[string]string{}
	const known = "SELECT participant, gid FROM lockstep_entry UNION " +
		"SELECT p.participant, r.gid FROM (SELECT DISTINCT participant FROM lockstep_account) p, {barrier} r"
	err := errors.Join(
		t.each(ctx, tx, "SELECT gid, branch_id, op, reason FROM {barrier}", func(rows *sql.Rows) error {
			var r check.Row
			err := rows.Scan(&r.Gid, &r.Branch, &r.Op, &r.Reason)
			all = append(all, r)
			return err
		}),
		t.each(ctx, tx, known, func(rows *sql.Rows) error {
			var participant, gid string
			err := rows.Scan(&participant, &gid)
			gids[OutcomeID(participant, gid)] = gid
			return err
		}),
		t.each(ctx, tx, "SELECT id, branches FROM lockstep_outcome", func(rows *sql.Rows) error {
			var id, lines string
			err := rows.Scan(&id, &lines)
			for branch, mark := range ReplacedBranches(lines) {
				for _, op := range replacedOps[mark] {
					all = append(all, check.Row{Gid: cmp.Or(gids[id], id), Branch: branch, Op: op, Reason: op})
				}
			}
			return err
		}))
	return all, err
}

// outcome is the row of a branch's transaction. lines is empty if there is no such row, and mark if the branch's rows are not replaced.
type outcome struct{ id, lines, branch, mark string }

func (t Tables) outcomeOf(ctx context.Context, gid, branch string) (outcome, error) {
	o := outcome{branch: branch}
	var participant string
	if err := t.db.QueryRowContext(ctx, "SELECT min(participant) FROM lockstep_account").Scan(&participant); err != nil {
		return o, err
	}
	o.id = OutcomeID(participant, gid)
	err := t.db.QueryRowContext(ctx, t.dialect.Q("SELECT branches FROM lockstep_outcome WHERE id = ?"), o.id).Scan(&o.lines)
	if errors.Is(err, sql.ErrNoRows) {
		return o, nil
	}
	o.mark = ReplacedBranches(o.lines)[branch]
	return o, err
}

func (o outcome) replacesTry() bool { return len(replacedOps[o.mark]) > 1 }

// holdMark returns the first byte that the entry's payload had while it was a hold.
func (o outcome) holdMark() string {
	if o.mark == "*" {
		return "!"
	}
	return "?"
}

func (o outcome) withLine() statement { return o.set(o.lines + ">" + o.branch + "\n") }

func (o outcome) withoutLine() statement {
	return o.set(strings.Replace("\n"+o.lines, "\n"+o.mark+o.branch+"\n", "\n", 1)[1:])
}

func (o outcome) set(lines string) statement {
	switch {
	case o.lines == "":
		return stmt("INSERT INTO lockstep_outcome (id, branches) VALUES (?, ?)", o.id, lines)
	case lines == "":
		return stmt("DELETE FROM lockstep_outcome WHERE id = ? AND branches = ?", o.id, o.lines)
	}
	return stmt("UPDATE lockstep_outcome SET branches = ? WHERE id = ? AND branches = ?", lines, o.id, o.lines)
}
