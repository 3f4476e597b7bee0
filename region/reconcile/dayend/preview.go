package dayend

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// Preview is a comparison that is only reported.
type Preview struct {
	Run *Run
	// Findings are all open, and include the bad lines.
	Findings []Finding
	// Warning says why the statement may not cover this day, or is empty.
	Warning string
}

// Preview compares a loaded day without storing the result or calling anything on ours but Each and Look.
// Nothing waits for the next day, so records near the cutoff are listed as differences too.
func (b *Book) Preview(ctx context.Context, m *channelfile.Mapping, ours Ours, day string) (*Preview, error) {
	return b.PreviewWithin(ctx, m, ours, day, 0)
}

// PreviewWithin is Preview with a wider tolerance between the two times of a pair than the mapping's straddle.
func (b *Book) PreviewWithin(ctx context.Context, m *channelfile.Mapping, ours Ours, day string, tolerance time.Duration) (*Preview, error) {
	at := of{m.Channel, m.Kind, day}
	r, res, err := b.compare(ctx, m, ours, at, Options{Max: 100_000, preview: true, tolerance: tolerance})
	if err != nil {
		return nil, err
	}
	p := &Preview{Run: r, Findings: res.Findings, Warning: res.warning}
	if err := b.Each(ctx, Filter{Channel: m.Channel, Kind: m.Kind, Day: day}, func(f Finding) error { p.Findings = append(p.Findings, f); return nil }); err != nil {
		return nil, err
	}
	for i := range p.Findings {
		f := &p.Findings[i]
		f.Status, f.Text = StatusOpen, strings.Replace(f.Text, notRefunded, "", 1)
		r.count(*f)
	}
	slices.SortStableFunc(p.Findings, func(x, y Finding) int { return cmp.Or(cmp.Compare(x.Class, y.Class), cmp.Compare(x.Line, y.Line)) })
	return p, nil
}

// finishPreview checks that the statement covers the day.
func (c *comparer) finishPreview(m *channelfile.Mapping) error {
	if err := c.wrongDay(); err != nil {
		return err
	}
	c.res.warning = c.misplaced()
	if c.res.warning == "" {
		c.res.warning = strings.Join(m.Warnings(), "; ")
	}
	return nil
}
