package dayend

import (
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// bookingDelay is how far from our record a bank entry or a refund may be listed. It covers a long weekend.
const bookingDelay = 5 * 24 * time.Hour

// farApart reports whether two records with the same reference and amount are too far apart to be the same payment.
func (c *comparer) farApart(ours, theirs *record) bool {
	if c.of.kind == channelfile.Funds {
		return false
	}
	if c.of.kind == channelfile.Bill || theirs.outgoing { // the line's own time may be a value date, or that of the refunded payment
		return max(c.from-ours.at, ours.at-c.to) > max(bookingDelay.Milliseconds(), c.refundWithin, c.tolerance)
	}
	tolerance := max(c.tolerance, c.clockTolerance())
	if !c.preview { // our own clock has no zone to get wrong, and a channel may list a payment a day late
		tolerance += (24 * time.Hour).Milliseconds()
	}
	return max(ours.at-theirs.at, theirs.at-ours.at) > tolerance
}

func (c *comparer) findFarApart(ours, theirs *record) {
	gap := (time.Duration(ours.at-theirs.at) * time.Millisecond).Abs().Round(time.Minute)
	apart := fmt.Sprintf("%d h %d min", gap/time.Hour, gap%time.Hour/time.Minute)
	if gap >= 48*time.Hour {
		apart = fmt.Sprintf("%d days", gap/(24*time.Hour))
	}
	c.find(TimeDiffers, StatusOpen, ours, theirs, "the two times are "+apart+" apart; check for a second charge or a wrong time zone")
}
