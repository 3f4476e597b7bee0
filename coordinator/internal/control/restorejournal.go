package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the step of a recovery for a journal on a server that has lost rows while its etcd survived.
//
// The slots accept unknown gids again only when no lost transaction can be taken for a new one. That holds once another region
// has received every event that etcd has numbered, and a later scan finds all of that region's records in this journal.

// finishMargin allows for the time between a transaction's finish and the write of its row.
const finishMargin = 10 * time.Minute

// restoreJournal does nothing if the journal has lost no rows.
func (r *RecoveryRun) restoreJournal(ctx context.Context) error {
	loss, err := r.journalLoss(ctx)
	if err != nil || len(loss.Slots) == 0 {
		return err
	}
	if err := r.mode.permitChange(ctx, "its journal is restored"); err != nil {
		return err
	}
	r.progress(fmt.Sprintf("the journal of %s has lost rows in %d slots; restoring them from the other regions", r.req.Region, len(loss.Slots)))
	progressed := time.Now()
	err = r.s.await(ctx, r.wait(), r.progress, func(context.Context) (string, error) { // A scan outlasts await's context.
		unreceived, stuck, err := r.unreceivedSlots(ctx, loss.Heads)
		if err != nil {
			return "", err
		}
		missing, err := r.restoreRecords(ctx, loss.SinceMillis)
		if err != nil || missing == 0 && len(unreceived) == 0 {
			return "", err
		}
		if missing > 0 || !stuck {
			progressed = time.Now()
		}
		if time.Since(progressed) > decisionWait {
			return "the slots with lost events were failed over", r.giveUpLostEvents(ctx, unreceived)
		}
		return fmt.Sprintf("%d records are missing, and %d slots have events that no other region has received", missing, len(unreceived)), nil
	})
	if err != nil {
		return err
	}
	return r.s.audited(ctx, r.actor, "journal restored", r.req.Region+": "+r.req.Reason, func() error {
		now, err := r.journalLoss(ctx)
		if err != nil {
			return err
		}
		if !slices.Equal(now.Slots, loss.Slots) {
			return errors.New("the journal has lost more rows meanwhile")
		}
		ctx, cancel := r.s.within(ctx)
		defer cancel()
		if err := reconcile.CloseJournalSetBack(ctx, r.s.Arbiter, r.req.Region, time.Now()); err != nil {
			return err
		}
		return r.s.Regions.Call(ctx, r.req.Region, http.MethodPost, journalguard.Path, &journalguard.Loss{})
	})
}

// journalLoss combines the answers of the region's coordinators. A region that is down reports no loss; the recovery waits for it elsewhere.
func (r *RecoveryRun) journalLoss(ctx context.Context) (loss journalguard.Loss, _ error) {
	ctx, cancel := r.s.within(ctx)
	defer cancel()
	heads := map[int]uint64{}
	for _, base := range r.s.File.Regions[r.req.Region].Admin {
		var reported journalguard.Loss
		err := r.s.Regions.CallAt(ctx, base, http.MethodGet, journalguard.Path, &reported)
		if adminclient.HasStatus(err, http.StatusUnauthorized, http.StatusForbidden) {
			return loss, fail(Forbidden, Action{Kind: Authenticate}, "check the journal of %s: %w", r.req.Region, err)
		}
		if err == nil && len(reported.Slots) > 0 {
			maps.Copy(heads, reported.Heads)
			loss = reported
		}
	}
	loss.Heads = heads
	if len(loss.Slots) == 0 {
		return loss, nil
	}
	owners, err := r.s.owners(ctx)
	if err != nil {
		return loss, err
	}
	for _, n := range loss.Slots {
		if _, reported := heads[n]; !reported && owners[n].Region == r.req.Region {
			return loss, fmt.Errorf("no coordinator of %s has reported slot %d, whose journal rows are lost; start or upgrade them", r.req.Region, n)
		}
	}
	return loss, nil
}

// unreceivedSlots returns the region's slots whose heads no other region has. stuck means that each waits for a lost event.
func (r *RecoveryRun) unreceivedSlots(ctx context.Context, heads map[int]uint64) (slots []int, stuck bool, _ error) {
	regions, owners, err := r.s.monitor.regions(ctx)
	if err != nil {
		return nil, false, err
	}
	received, unpublishable := map[int]uint64{}, map[int]string{}
	for _, region := range regions {
		if region.Status == nil {
			continue
		}
		if region.Region == r.req.Region {
			unpublishable = region.Status.Unpublishable
		} else if origin := originOf(region.Status, r.req.Region); origin != nil {
			for _, chain := range origin.Slots {
				received[chain.Slot] = max(received[chain.Slot], chain.Applied)
			}
		}
	}
	stuck = true
	for _, n := range slices.Sorted(maps.Keys(heads)) {
		if owners[n].Region == r.req.Region && received[n] < heads[n] {
			slots = append(slots, n)
			stuck = stuck && unpublishable[n] != ""
		}
	}
	return slots, stuck, nil
}

// restoreRecords copies the records that the region's journal lacks, and returns how many it lacked before.
func (r *RecoveryRun) restoreRecords(ctx context.Context, sinceMillis int64) (missing int, _ error) {
	req := DefaultScanRequest()
	req.SinceMillis = time.Since(time.UnixMilli(sinceMillis).Add(-finishMargin)).Milliseconds()
	req.SettleMillis = 1
	req.ExcludeParticipant, req.fitRetention, req.Incremental = r.req.ExcludeParticipant, true, true
	scan, err := r.s.drift.Scan(ctx, r.actor, req)
	if err != nil {
		return 0, err
	}
	if len(scan.Unread) > 0 {
		return 0, fmt.Errorf("the journals were not compared: %w", scan.Verdict(nil))
	}
	unresolved, err := r.s.drift.Findings(ctx, false)
	if err != nil {
		return 0, err
	}
	records := slices.DeleteFunc(unresolved, func(f reconcile.Finding) bool { return f.Region != r.req.Region || !f.RestoresRecord() })
	return len(records), r.repair(ctx, records)
}

// giveUpLostEvents ends the chains that cannot continue. The later steps settle what follows each gap, and replay what was in it.
func (r *RecoveryRun) giveUpLostEvents(ctx context.Context, slots []int) error {
	if !r.req.DisksLost {
		return fail(ConsentRequired, Action{}, "the journal of %s has lost transactions of slots %s that no other region has; restore a newer copy of it, or confirm that they are lost; nothing was given up",
			r.req.Region, SlotList(slots))
	}
	if err := r.sendGiveUp(ctx, slots...); err != nil { // The hand-back would otherwise end the at-risk policy before the replay.
		return err
	}
	if err := r.recordGivenUp(ctx, slots); err != nil {
		return fmt.Errorf("record the slots whose events are lost; nothing was failed over: %w", err)
	}
	return r.failOver(ctx, slots, true, "the journal has lost some of their events")
}

// recordGivenUp covers the coordinators that start after sendGiveUp.
func (r *RecoveryRun) recordGivenUp(ctx context.Context, slots []int) error {
	owners, err := r.s.owners(ctx)
	if err != nil {
		return err
	}
	epochs := map[int]slot.Epoch{}
	for _, n := range slots {
		if owners[n].Region == r.req.Region {
			epochs[n] = owners[n].Epoch
		}
	}
	ctx, cancel := r.s.within(ctx)
	defer cancel()
	return place.RecordGivenUp(ctx, r.s.Arbiter, r.req.Region, epochs)
}
