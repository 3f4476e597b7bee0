package dayend

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file looks at where a day begins: the first one that is compared, one after a file that was lost, and a statement's balance.

// begun leaves to a person what is long and may stand in a file that nobody has compared: on the first day what was asked for before it, or just
// then, and on any day what a lost file may have had. Where a person has set the limit of differences, as a large
// lost file needs, the day is not doubted: then all that is long is left to them.
func (c *comparer) begun(ctx context.Context, m *channelfile.Mapping, doubted bool) error {
	lost := m.LostUntil(c.of.day)
	if !c.first && lost.IsZero() {
		return nil
	}
	var due []*Finding
	var keys []string
	for i := range c.res.Findings {
		if f := &c.res.Findings[i]; f.Class == Long && f.Status == StatusDue {
			due, keys = append(due, f), append(keys, f.Key)
		}
	}
	known, err := c.side.Look(ctx, keys)
	if err != nil {
		return err
	}
	for _, f := range due {
		made := f.askedFor(known)
		before := ""
		switch {
		case c.first && made < c.from+c.straddle:
			before = "the previous day's statement was never compared and may list it"
		case made < lost.UnixMilli():
			before = "a lost statement may list it"
		case !doubted && c.from < lost.UnixMilli():
			before = "the limit was raised after a lost statement"
		default:
			continue
		}
		f.Status = StatusOpen
		c.longs--
		f.Text += "; " + before + "; ask the channel before you refund"
	}
	return nil
}

// askedFor is when the order of what is long was asked for, which is when the channel may have had it; where nobody has noted that, when it was
// decided.
func (f *Finding) askedFor(known map[string]Known) int64 {
	if k := known[f.Key]; k.MadeMS != 0 {
		return min(f.Ours.AtMS, k.MadeMS)
	}
	return f.Ours.AtMS
}

// lost leaves to a person what is long and may stand in a file that was named as lost only after the long one's day was compared.
func (b *Book) lost(ctx context.Context, ours Ours, m *channelfile.Mapping, f *Finding) error {
	until := m.LostUntil(f.Day)
	if f.Ours == nil || until.IsZero() {
		return nil
	}
	known, err := ours.Look(ctx, []string{f.Key})
	if err != nil || f.askedFor(known) >= until.UnixMilli() {
		return err
	}
	if untouched, err := b.withdraw(ctx, ours, f, machine); err != nil || !untouched {
		return err
	}
	return b.moved(ctx, f, StatusOpen, machine, "not reversed: a lost statement may list it; ask the channel before you refund", nil)
}

// balances finds where a statement does not begin with what the last one ended with: an entry stands in neither.
func (b *Book) balances(ctx context.Context, at of, p *period, res *Result, totals []Total) error {
	if p.first || at.kind != channelfile.Bill {
		return nil
	}
	before, err := b.Files(ctx, at.channel, at.kind, p.before)
	if err != nil {
		return err
	}
	money := func(n int64) string {
		if len(totals) != 1 { // a balance is stored without its currency
			return fmt.Sprintf("%d minor units", n)
		}
		return channelfile.Money(n, totals[0].Currency)
	}
	for _, now := range p.files {
		for _, was := range before {
			if was.Part != now.Part || was.Closing == nil || now.Opening == nil || *was.Closing == *now.Opening {
				continue
			}
			f := Finding{Class: AmountDiffers, Status: StatusOpen, Key: "balance", File: now.Name, Part: now.Part,
				Text: fmt.Sprintf("it opens with %s, and %s closed with %s; neither statement explains the difference", money(*now.Opening), was.Name, money(*was.Closing))}
			f.identify(at, fmt.Sprint("opening ", now.Part))
			res.Findings = append(res.Findings, f)
		}
	}
	return nil
}
