package dayend

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file refuses a day of which so much is long that the channel's file is taken for a wrong one: all of it would go back to the buyers.

// FieldLong is the field of the NotReadyError that says that too much of ours is long.
const FieldLong = "long"

// longsUnseen is how much of ours may go back without a person who has looked, however little there is; of more it is a hundredth, and at
// most what the mapping says: a gap in a large file is as small a part of it as it is much money.
const longsUnseen = 10

// doubt says all that speaks against a day's file: whoever overrides one of it overrides the other too.
func (b *Book) doubt(ctx context.Context, c *comparer, m *channelfile.Mapping) error {
	if err := c.wrongDay(); err != nil {
		return err
	}
	if m.Kind == channelfile.Bill && len(m.Warnings()) > 0 { // holdUnproven turns all its missing entries into cases
		return c.misread()
	}
	return errors.Join(c.misread(), b.doubtLongs(ctx, c))
}

// doubtLongs leaves out what would be met: its line is in a finding.
func (b *Book) doubtLongs(ctx context.Context, c *comparer) error {
	if c.doubt() == nil {
		return nil
	}
	for i := range c.res.Findings {
		if f := &c.res.Findings[i]; f.Class == Long && f.Status == StatusDue {
			if line, _, err := b.lineOf(ctx, f); err != nil {
				return err
			} else if line != nil {
				c.longs--
			}
		}
	}
	return c.doubt()
}

// misread refuses a day of which much more is otherwise than alike: a column was taken for another one, and each pair would be a case for good.
func (c *comparer) misread() error {
	if c.of.kind == channelfile.Funds { // sums differ by whatever nobody has explained
		return nil
	}
	n := int64(0)
	for i := range c.res.Findings {
		f := &c.res.Findings[i]
		waited := f.Ours != nil && f.Ours.AtMS < c.from || f.Theirs != nil && f.Theirs.Day != "" // it is of an earlier file
		if (f.Class == AmountDiffers || f.Class == StateDiffers) && !waited {
			n++
		}
	}
	if n <= longsUnseen || n <= 3*c.res.Matched {
		return nil
	}
	return &NotReadyError{Field: FieldLong, Stuck: true, Text: fmt.Sprintf("%d orders of %s differ in amount or state, and only %d match. Nothing was recorded. "+
		"Check the mapping's amount and state columns, then run lockstep recon unload --again and reload the file", n, c.of, c.res.Matched)}
}

// doubt takes a file that has nothing of ours for one that says nothing about ours.
func (c *comparer) doubt() error {
	most := max(longsUnseen, min(c.res.Ours/100, c.unseen))
	if c.longs <= most && (c.evidence.matched > 0 || c.res.FromPool > 0 && c.res.Matched > 0 || c.longs <= 1) {
		return nil
	}
	return &NotReadyError{Field: FieldLong, Stuck: true, Text: fmt.Sprintf("%d of our %d rows are missing from the %d lines of %s, and %d match. That is too many to refund automatically, so nothing was refunded or recorded. "+
		"Check the file's day and account, the mapping's columns, and whether an earlier file was lost (no_file.lost). List the differences with --dry-run --max-differences %d. Remove a wrong file with lockstep recon unload. Run with that limit only if the channel confirms the file",
		c.longs, c.res.Ours, c.res.Theirs, c.of, c.res.Matched, c.max)}
}
