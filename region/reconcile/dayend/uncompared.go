package dayend

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file tells of payments that stand in nobody's comparison: they name a channel that nobody compares, or none at all, misspelt.

// uncompared finds the channels through which something was paid in a run's time, and that have no run of its day or an earlier one.
func (b *Book) uncompared(ctx context.Context, at of, r *Run, ours Ours) (out []Finding, err error) {
	by, ok := ours.(ByChannel)
	if !ok {
		return nil, nil
	}
	known, err := b.channels(ctx, at)
	if err != nil {
		return nil, err
	}
	others, err := by.Elsewhere(ctx, known, r.FromMS, r.ToMS)
	for _, o := range others {
		f := Finding{Class: Uncompared, Status: StatusOpen, Key: o.Channel, Text: fmt.Sprintf("%d payments, such as %s, name the channel %s, which is not reconciled. "+
			"Correct the name (UPDATE payment SET channel = …), or reconcile that channel too", o.Payments, o.One, o.Channel)}
		f.identify(at, o.Channel)
		out = append(out, f)
	}
	return out, err
}

// channels are those whose days are compared, this one or an earlier one, and at's own.
func (b *Book) channels(ctx context.Context, at of) (out []string, err error) {
	out, err = sqlrows.Column[string](ctx, b.DB, b.Dialect.Q("SELECT DISTINCT channel FROM recon_run WHERE kind = ? AND day <= ? AND channel <> ?"), string(at.kind), at.day, at.channel)
	if err != nil {
		return nil, err
	}
	return append(out, at.channel), nil
}

// awaiting are the findings that a run ends: they miss its channel, and all of their time is in its days, from the first that was compared on.
func (b *Book) awaiting(ctx context.Context, r *Run) ([]Finding, error) {
	return b.findings(ctx, `finding_key = ? AND kind = ? AND class = ? AND status <> 'ended' AND EXISTS (SELECT 1 FROM recon_run x
		WHERE x.channel = recon_finding.channel AND x.kind = recon_finding.kind AND x.day = recon_finding.day AND x.to_ms <= ?
		AND x.from_ms >= coalesce((SELECT min(y.from_ms) FROM recon_run y WHERE y.channel = ? AND y.kind = ?), ?))`,
		r.Channel, string(r.Kind), string(Uncompared), r.ToMS, r.Channel, string(r.Kind), r.FromMS)
}

func (b *Book) came(ctx context.Context, tx *sql.Tx, list []Finding, r *Run) error {
	for i := range list {
		f, outcome := &list[i], "the channel's day "+r.Day+" is compared now"
		err := b.move(ctx, tx, f, StatusEnded, machine, outcome)
		if errors.As(err, new(*Conflict)) {
			continue // a person has ended it meanwhile
		}
		if err != nil {
			return err
		}
		if err := b.audit(ctx, tx, machine, string(f.Class)+" "+string(StatusEnded), fmt.Sprintf("%s %s: %s", f.of(), f.ID, outcome)); err != nil {
			return err
		}
	}
	return nil
}
