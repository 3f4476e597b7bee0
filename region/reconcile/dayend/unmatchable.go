package dayend

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// noReference takes the place of a missing reference in a key.
const noReference = "(no reference)"

var unmatchableCases = map[channelfile.LineType]struct {
	class Class
	what  string
}{
	channelfile.Unreferenced:     {Unreferenced, "an entry without a reference"},
	channelfile.UnnumberedRefund: {Unreferenced, "a refund without our refund number or order number"},
	channelfile.FailedRefund:     {Adjustment, "a failed refund without our refund number or order number"},
	channelfile.Dispute:          {Dispute, "a dispute or chargeback"},
	channelfile.Fee:              {Fee, "a fee"},
	channelfile.Adjustment:       {Adjustment, "an adjustment"},
}

// Class returns that of the case which a statement's line always opens. It is empty for a payment or refund.
func (r *Row) Class() Class { return unmatchableCases[r.lineType].class }

// takeUnmatchable removes and returns the lines that are neither payments nor refunds of ours.
func (g *group) takeUnmatchable() (taken []record) {
	kept := 0
	for i := range g.n {
		if !g.rows[i].lineType.Matchable() {
			taken = append(taken, g.rows[i])
			continue
		}
		g.rows[kept] = g.rows[i]
		kept++
	}
	g.n = kept
	return taken
}

// findUnmatchable opens a case for such a line. The case keeps the order's key, so lineOf stops an automatic
// refund of that order: the buyer may already have the money back.
func (c *comparer) findUnmatchable(r *record, lists string) {
	kind := unmatchableCases[r.lineType]
	row := r.row()
	c.find(cmp.Or(kind.class, Adjustment), StatusOpen, nil, r, fmt.Sprintf("%s %s: %s", lists, kind.what, channelfile.Money(row.Signed(), row.Currency)))
}

// amendUnmatchable opens a case for each such line that a corrected file (c.t) adds to or drops from the original (c.o).
func (c *comparer) amendUnmatchable(digest string) {
	now, before := c.t.takeUnmatchable(), c.o.takeUnmatchable()
	order := func(x, y record) int {
		a, b := x.row(), y.row()
		return cmp.Or(cmp.Compare(a.Signed(), b.Signed()), cmp.Compare(a.Currency, b.Currency), cmp.Compare(x.lineType, y.lineType))
	}
	slices.SortFunc(now, order)
	slices.SortFunc(before, order)
	for len(now)+len(before) > 0 {
		switch {
		case len(before) == 0 || len(now) > 0 && order(now[0], before[0]) < 0:
			c.findUnmatchable(&now[0], "the corrected statement adds")
			now = now[1:]
		case len(now) == 0 || order(now[0], before[0]) > 0:
			before[0].line = 0 // it is not in the new file
			c.findUnmatchable(&before[0], "the corrected statement drops")
			before = before[1:]
		default:
			now, before = now[1:], before[1:]
			continue
		}
		n := len(c.res.Findings)
		c.res.Findings[n-1].identify(c.of, fmt.Sprint(digest, keySeparator, n))
	}
}
