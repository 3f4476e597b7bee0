package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// WatchRequest describes continuous drift scanning.
type WatchRequest struct {
	ScanRequest
	// Share is the budget, as a share of one core. Window is the period of transactions in one scan.
	Share  float64
	Window time.Duration
	// Scans is the number of new windows after which to stop. 0 means no limit.
	Scans int
	// From, if not zero, replaces the checkpoint. It is audited with Reason.
	From time.Time
	// Repair repairs the findings that have a source of truth.
	Repair bool
	// These are those of reconcile.Watch.
	Name        string
	Interval    time.Duration
	KeepUp      bool
	Survivors   bool
	Interrupted string
	Memory      *reconcile.Memory
}

// WatchEvent reports one scan of WatchDrift.
type WatchEvent struct {
	Report   *reconcile.Report
	From, To time.Time
	Rest     time.Duration
	// Skipped and Unread cover the latest run of each of the watch's checks.
	Skipped, Unread []string
	// New holds the findings that this watch has not reported before.
	New []reconcile.Finding
	// Repairs holds the findings whose repair was tried after the scan.
	Repairs   []reconcile.Finding
	RepairErr error
}

// Each repair attempt writes two audit lines, and a participant may be down for hours, so failed repairs back off. New findings do not wait.
const repairWaitMin, repairWaitMax = 5 * time.Second, time.Hour

// WatchDrift scans from the last checkpoint until ctx ends.
func (s Drift) WatchDrift(ctx context.Context, a Actor, req WatchRequest, scanned func(WatchEvent)) error {
	r, err := s.beginScan(ctx, a, req.ScanRequest, "drift watch")
	if err != nil {
		return err
	}
	if !req.From.IsZero() {
		if err := s.audited(ctx, a, "drift watch", fmt.Sprintf("from %s: %s", req.From.UTC().Format(time.RFC3339), req.Reason), func() error {
			return reconcile.ResetCheckpoint(ctx, s.Arbiter, req.From.UnixMilli())
		}); err != nil {
			return err
		}
	}
	w := &reconcile.Watch{Rec: r, Arbiter: s.Arbiter, Name: req.Name, Interval: req.Interval, KeepUp: req.KeepUp, Survivors: req.Survivors, Interrupted: req.Interrupted,
		Awaited: req.Name == scannerName, Memory: req.Memory, Share: req.Share, Window: req.Window, Settle: millis(req.SettleMillis), From: time.Now().UnixMilli() - req.SinceMillis,
		Renew: func(ctx context.Context) (*reconcile.Reconciler, error) { return s.scanner(ctx, a, req.ScanRequest) }}
	seen := map[string]bool{}
	wait, retryAt := repairWaitMin, time.Time{}
	w.Looked = func(rep *reconcile.Report, from, to int64, rest time.Duration) {
		event := WatchEvent{Report: rep, From: time.UnixMilli(from), To: time.UnixMilli(to), Rest: rest}
		event.Skipped, event.Unread = w.Gaps()
		for _, f := range rep.Findings {
			if !seen[f.ID] {
				seen[f.ID], event.New = true, append(event.New, f)
			}
		}
		if len(seen) > seenMax {
			clear(seen)
		}
		if req.Repair && (len(event.New) > 0 || time.Now().After(retryAt)) {
			if event.Repairs, event.RepairErr = s.repair(ctx, a, w.Rec, RepairRequest{}); event.RepairErr == nil {
				wait, retryAt = repairWaitMin, time.Time{}
			} else {
				wait, retryAt = min(2*wait, repairWaitMax), time.Now().Add(wait)
			}
		}
		scanned(event)
	}
	if err := w.Run(ctx, req.Scans); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// seenMax limits the memory of a long watch. Beyond it, findings are reported again.
const seenMax = 100_000
