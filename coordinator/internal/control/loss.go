package control

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// lossTable has the latest declared loss of each region.
const lossTable = "loss"

// Loss describes the transactions that may have been lost with a region's disks.
type Loss struct {
	// FromMillis is a time before which everything was replicated, or 0 if none is known. UntilMillis is the start of the failover.
	FromMillis  int64  `json:"from_ms"`
	UntilMillis int64  `json:"until_ms"`
	Slots       string `json:"slots"`
	// CaughtUp means that the rebuilt region has passed a comparison with the others.
	CaughtUp bool `json:"caught_up,omitempty"`
}

// String describes the loss and what the operator must check.
func (l *Loss) String() string {
	from := "an unknown time"
	if l.FromMillis != 0 {
		from = "about " + time.UnixMilli(l.FromMillis).UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("LOST WINDOW: from %s until %s. Regional transactions in it may be missing. "+
		"The payment service has sent no message or payout for those, if a second region was live; other participants may have. "+
		"Compare it with the records of your clients and payment channels. Slots: %s", from, time.UnixMilli(l.UntilMillis+999).UTC().Format(time.RFC3339), l.describeSlots())
}

// describeSlots replaces a long list with its count. The JSON has the whole list.
func (l *Loss) describeSlots() string {
	const listBytesMax = 80
	slots, err := parseSlots(l.Slots)
	if err != nil || len(l.Slots) <= listBytesMax {
		return l.Slots
	}
	return fmt.Sprintf("%d of %d", len(slots), slot.Count)
}

// lossOf joins the windows of the failovers that took some unrecovered slots.
func (s Recovery) lossOf(ctx context.Context, region int, changes []arbiter.Change) (*Loss, error) {
	runs, err := s.conductor(Actor{}).Runs(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the failovers: %w", err)
	}
	windows := map[slotEpoch]Loss{}
	for _, run := range runs {
		if loss := run.Plan.Loss; loss != nil {
			for i, n := range run.Plan.Slots {
				at := slotEpoch{n, loss.Epochs[i]}
				if run.BegunMillis > windows[at].UntilMillis {
					windows[at] = Loss{FromMillis: loss.ReplicatedMillis, UntilMillis: run.BegunMillis}
				}
			}
		}
	}
	now := time.Now().UnixMilli()
	out := &Loss{FromMillis: now}
	var slots []int
	for _, change := range changes {
		window := windows[slotEpoch{change.Slot, change.From.LostBy(region)}]
		out.FromMillis = min(out.FromMillis, window.FromMillis)
		out.UntilMillis = max(out.UntilMillis, cmp.Or(window.UntilMillis, now))
		slots = append(slots, change.Slot)
	}
	out.Slots = SlotList(slots)
	return out, nil
}

// declaredLoss returns a region's latest loss, or nil.
func (s deployment) declaredLoss(ctx context.Context, region string) (loss *Loss, err error) {
	err = s.readRow(ctx, lossTable, region, &loss)
	return loss, err
}

// recordLoss audits a loss, and keeps slots from moving to the region until it has caught up. loss may be nil.
func (s Recovery) recordLoss(ctx context.Context, a Actor, region string, loss *Loss) error {
	if loss == nil {
		return nil
	}
	if err := s.Audit(ctx, a, "lost window", region+": "+loss.String(), ""); err != nil {
		return err
	}
	return s.writeRow(ctx, lossTable, region, loss)
}

func (s editor) markCaughtUp(ctx context.Context, region string) error {
	loss, err := s.declaredLoss(ctx, region)
	if err != nil || loss == nil || loss.CaughtUp {
		return err
	}
	loss.CaughtUp = true
	return s.writeRow(ctx, lossTable, region, loss)
}
