package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the requests that settle one divergence. Each is safe to repeat.

func withGid(path, gid string) string { return path + "?" + url.Values{"gid": {gid}}.Encode() }

// eachDivergence visits all of a region's divergence records, including the settled ones if asked.
func (a *asker) eachDivergence(ctx context.Context, region string, settled bool, visit func(*replica.DivergenceInfo)) error {
	for before := ""; ; {
		raw, err := a.askAny(ctx, region, fmt.Sprintf("/v1/region/divergence?limit=%d&settled=%t%s", divergenceMost, settled, before), nil)
		if err != nil {
			return err
		}
		var page []replica.DivergenceInfo
		if err := json.Unmarshal(raw, &page); err != nil {
			return err
		}
		for i := range page {
			visit(&page[i])
		}
		if len(page) < divergenceMost {
			return nil
		}
		before = fmt.Sprintf("&before=%d", page[len(page)-1].ID)
	}
}

// divergentByGid also finds a transaction that is not listed, because it is settled or the failed region's record is gone.
func (a *asker) divergentByGid(ctx context.Context, listed *divergences, gid string) (*divergent, error) {
	if i := slices.IndexFunc(listed.Transactions, func(d *divergent) bool { return d.Gid == gid }); i >= 0 {
		return listed.Transactions[i], nil
	}
	owners, err := a.o.arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	d := &divergent{Gid: gid, Owner: owners[slot.Of(gid)].Region, ids: map[string][]int64{}}
	for _, region := range a.o.file.Names() {
		if err := a.eachDivergence(ctx, region, true, func(info *replica.DivergenceInfo) {
			if info.Gid == gid {
				gather(map[string]*divergent{gid: d}, region, info)
			}
		}); err != nil {
			return nil, err
		}
	}
	d.Ours, err = a.standing(ctx, d.Owner, gid)
	return d, err
}

func (a *asker) settlementStep(ctx context.Context, region, method, path, gid string, body []byte) (result settlement.Result, err error) {
	raw, err := a.askInTurn(ctx, region, method, withGid(path, gid), body)
	if err == nil {
		err = json.Unmarshal(raw, &result)
	}
	if err == nil && result.Error != "" {
		err = errors.New(result.Error)
	}
	return result, err
}

// overrule records the commit in every region. The owner is last, because its answer ends the divergence.
func (a *asker) overrule(ctx context.Context, d *divergent, committed []byte) error {
	if err := a.finishAbort(ctx, d); err != nil {
		return err
	}
	others := slices.DeleteFunc(a.o.file.Names(), func(region string) bool { return region == d.Owner })
	for _, region := range append(others, d.Owner) {
		if _, err := a.settlementStep(ctx, region, http.MethodPost, settlement.OverrulePath, d.Gid, committed); err != nil {
			return fmt.Errorf("record the commit in %s: %w", region, err)
		}
	}
	return nil
}

func (a *asker) atOwner(ctx context.Context, d *divergent) (tx admin.Transaction, err error) {
	err = a.ask(ctx, d.Owner, http.MethodGet, withGid("/v1/transaction", d.Gid), &tx)
	return tx, err
}

// finishAbort ends the cancels of confirmed branches. It asks every coordinator of the owner, since only one drives the transaction.
func (a *asker) finishAbort(ctx context.Context, d *divergent) error {
	for {
		tx, err := a.atOwner(ctx, d)
		if err != nil || tx.Phase != "aborting" {
			return err
		}
		for _, base := range a.bases(d.Owner) {
			err = errors.Join(err, a.askOne(ctx, base, http.MethodPost, withGid(settlement.WaivePath, d.Gid), &settlement.Result{}))
		}
		select {
		case <-time.After(settlePause):
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("it still has pending cancels in %s", d.Owner), err)
		}
	}
}

// checkOutcome fails until the owner reports the settled outcome and has no confirm or cancel pending.
// Messages may wait for the end of the recovery.
func (a *asker) checkOutcome(ctx context.Context, d *divergent, overruled bool) error {
	tx, err := a.atOwner(ctx, d)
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
				a.ask(ctx, d.Owner, http.MethodPost, withGid("/v1/transaction/retry", d.Gid), &retried))
		}
	}
	return nil
}

// noteSettled closes a transaction's divergence records, which lets its slot recover.
func (a *asker) noteSettled(ctx context.Context, d *divergent, text string) error {
	for _, region := range slices.Sorted(maps.Keys(d.ids)) {
		for _, id := range d.ids[region] {
			body, err := json.Marshal(replica.SettleRequest{ID: id, Text: text})
			if err == nil {
				_, err = a.askAny(ctx, region, "/v1/region/divergence/settle", body)
			}
			if err != nil {
				return fmt.Errorf("region %s: %w", region, err)
			}
		}
	}
	return nil
}

// checkUnrestricted fails until a region has lifted the at-risk policy of slots.
func (a *asker) checkUnrestricted(ctx context.Context, region string, slots []int) (err error) {
	slots = slices.Clone(slots)
	for _, base := range a.bases(region) {
		var status engine.AdoptionStatus
		err = errors.Join(err, a.askOne(ctx, base, http.MethodGet, "/v1/region/accounts", &status))
		slots = slices.DeleteFunc(slots, func(n int) bool { return status.Adopted[n] != 0 && !slices.Contains(status.AtRisk, n) })
		if len(slots) == 0 {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("%s has not lifted the at-risk policy of %d slots yet", region, len(slots)), err)
}
