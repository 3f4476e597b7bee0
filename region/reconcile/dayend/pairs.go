package dayend

import (
	"context"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file leaves out the refunds that reversed, under their merchant's number, what the channel does not have: the payment is long, and
// the pair never left the house. The refund of a payment that the channel has is compared as any other.

// paired in the pool's left_day says that a refund left with its payment: the sums have neither of them on any later day.
const paired = "paired"

// pairs takes such refunds out of a result. Only what the channel lacks is looked at.
func (b *Book) pairs(ctx context.Context, c *comparer, ours Ours) error {
	if c.of.kind != channelfile.Business {
		return nil
	}
	long, refunds := map[string]*Finding{}, []string{}
	for i := range c.res.Findings {
		if f := &c.res.Findings[i]; f.Class == Long && isRefund(f.Key) {
			refunds = append(refunds, f.Key)
		} else if f.Class == Long {
			long[f.Key] = f
		}
	}
	for _, p := range c.res.enter {
		if p.side == "ours" && isRefund(p.Key) {
			refunds = append(refunds, p.Key)
		}
	}
	out := map[string]bool{}
	for _, key := range refunds {
		payment, _, _ := strings.Cut(key, "/")
		missed, err := b.missed(ctx, c.of, payment, long[payment])
		if err != nil {
			return err
		}
		if !missed {
			continue
		}
		known, err := ours.Look(ctx, []string{payment})
		if err != nil {
			return err
		}
		out[key] = known[payment].Undo == key
	}
	c.leaveOut(out)
	return nil
}

// missed says whether the channel lacks a payment: it is long today, or was on a day before, and no finding has its line.
func (b *Book) missed(ctx context.Context, at of, payment string, today *Finding) (bool, error) {
	if today != nil {
		line, _, err := b.lineOf(ctx, today)
		return line == nil, err
	}
	before, err := b.findings(ctx, `finding_key = ? AND channel = ? AND kind = ? AND class = ?
		AND (status = 'due' OR id IN (SELECT finding FROM recon_reversal WHERE state = 'done' AND outcome NOT LIKE ?))`,
		payment, at.channel, string(at.kind), string(Long), notReversed+"%")
	return len(before) > 0, err
}

// leaveOut takes our rows of these keys out of what was found and of what is to wait.
func (c *comparer) leaveOut(keys map[string]bool) {
	c.res.Findings = slices.DeleteFunc(c.res.Findings, func(f Finding) bool { return f.Class == Long && keys[f.Key] })
	waiting := len(c.res.enter)
	c.res.enter = slices.DeleteFunc(c.res.enter, func(p *pooled) bool { return p.side == "ours" && keys[p.Key] })
	c.res.ToPool -= int64(waiting - len(c.res.enter))
	for i := range c.res.leave {
		if x := &c.res.leave[i]; keys[x.key] {
			x.day = paired
		}
	}
}

func isRefund(key string) bool { return strings.Contains(key, "/") }
