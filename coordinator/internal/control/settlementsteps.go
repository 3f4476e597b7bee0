package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/replica"
)

// This file has the requests that settle one divergence. Each is safe to repeat.

func (s Recovery) settlementStep(ctx context.Context, region, method, path, gid string, body []byte) (result settlement.Result, err error) {
	// A step calls participants in every region, so the operator's timeout may extend it. Half is left for the other steps.
	regions := s.Regions.WithLimits(max(s.Regions.Timeout(), s.Timeout/2), adminclient.MaxBytes)
	raw, err := regions.InTurn(ctx, region, method, withGid(path, gid), body)
	if err == nil {
		err = json.Unmarshal(raw, &result)
	}
	if err == nil && result.Error != "" {
		err = errors.New(result.Error)
	}
	return result, err
}

// overrule records the commit in every region. The owner is last, because its answer ends the divergence.
func (s Recovery) overrule(ctx context.Context, d *Divergent, committed []byte) error {
	if err := s.finishAbort(ctx, d); err != nil {
		return err
	}
	others := slices.DeleteFunc(s.File.Names(), func(region string) bool { return region == d.Owner })
	for _, region := range append(others, d.Owner) {
		if _, err := s.settlementStep(ctx, region, http.MethodPost, settlement.OverrulePath, d.Gid, committed); err != nil {
			return fmt.Errorf("record the commit in %s: %w", region, err)
		}
	}
	return nil
}

// finishAbort ends the cancels of confirmed branches. It asks every coordinator of the owner, since only one drives the transaction.
func (s Recovery) finishAbort(ctx context.Context, d *Divergent) error {
	for {
		tx, err := s.atOwner(ctx, d)
		if err != nil || tx.Phase != "aborting" {
			return err
		}
		for _, base := range s.Regions.Addresses(d.Owner) {
			err = errors.Join(err, s.Regions.CallAt(ctx, base, http.MethodPost, withGid(settlement.WaivePath, d.Gid), &settlement.Result{}))
		}
		if !delay.Wait(ctx, settlePause) {
			return errors.Join(fmt.Errorf("it still has pending cancels in %s", d.Owner), err)
		}
	}
}

// checkOutcome fails until the owner reports the settled outcome and has no confirm or cancel pending.
// Messages may wait for the end of the recovery.
func (s Recovery) checkOutcome(ctx context.Context, d *Divergent, overruled bool) error {
	tx, err := s.atOwner(ctx, d)
	if err != nil {
		return err
	}
	if overruled && tx.Decided() != "commit" {
		return fmt.Errorf("%s still reports it as %s", d.Owner, tx.Status)
	}
	for _, b := range tx.Branches {
		if b.Status != "done" && (b.Op == "confirm" || b.Op == "cancel") {
			var retried admin.Transaction // skips the backoff of a call that failed before the settlement
			return errors.Join(fmt.Errorf("the %s of branch %s is pending in %s: %s", b.Op, b.ID, d.Owner, b.LastError),
				s.Regions.Call(ctx, d.Owner, http.MethodPost, withGid("/v1/transaction/retry", d.Gid), &retried))
		}
	}
	return nil
}

// closeRecords closes a transaction's divergence records, which lets its slot recover.
func (s Recovery) closeRecords(ctx context.Context, d *Divergent, text string) error {
	for _, region := range slices.Sorted(maps.Keys(d.ids)) {
		for _, id := range d.ids[region] {
			body, err := json.Marshal(replica.SettleRequest{ID: id, Text: text})
			if err == nil {
				_, err = s.Regions.Any(ctx, region, "/v1/region/divergence/settle", body)
			}
			if err != nil {
				return fmt.Errorf("region %s: %w", region, err)
			}
		}
	}
	return nil
}

// checkUnrestricted fails until a region has lifted the at-risk policy of slots.
func (s Recovery) checkUnrestricted(ctx context.Context, region string, slots []int) (err error) {
	slots = slices.Clone(slots)
	for _, base := range s.Regions.Addresses(region) {
		status, unread := s.readAdoptions(ctx, base)
		err = errors.Join(err, unread)
		slots = slices.DeleteFunc(slots, func(n int) bool { return status.Adopted[n] != 0 && !slices.Contains(status.AtRisk, n) })
		if len(slots) == 0 {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("%s has not lifted the at-risk policy of %d slots yet", region, len(slots)), err)
}
