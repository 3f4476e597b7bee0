package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file compares the transactions of a chain whose applied position waits for a damaged account.
//
// The applier goes on with the other accounts' effects, so the participants' rows show whether those have arrived.
// The damaged account is blocked in that region, and has findings of its own.

// stalledAfter spares the participants these questions about transactions that are merely in flight.
const stalledAfter = 5 * time.Second

type accountOf struct{ participant, id string }

// damagedAccounts are those that a region has blocked with history.DamagedAtRejoin.
type damagedAccounts map[accountOf]bool

// passDamaged marks the transactions as applied that lack only postings at damaged accounts, and returns those accounts.
func (r *Scanner) passDamaged(ctx context.Context, rep *Report, region string, list []messages.Finished) (damagedAccounts, error) {
	var stalled []*messages.Finished
	for i := range list {
		if tx := &list[i]; !tx.Applied && time.Since(time.UnixMilli(tx.At)) >= stalledAfter {
			stalled = append(stalled, tx)
		}
	}
	if len(stalled) == 0 {
		return nil, nil
	}
	damaged, err := r.readDamaged(ctx, rep, region)
	if err != nil || len(damaged) == 0 {
		return nil, err
	}
	replicated, needed := r.Participants(region), map[string][]messages.BranchKey{}
	for _, tx := range stalled {
		for k := range tx.Branches {
			if at := r.accountOf(tx, &tx.Branches[k]); tx.Commit && replicated[at.participant] != "" && !damaged[at] {
				needed[at.participant] = append(needed[at.participant], messages.BranchKey{Gid: tx.Gid, Branch: tx.Branches[k].ID})
			}
		}
	}
	lacksPosting := map[string]bool{}
	for name, branches := range needed {
		lacking, err := r.NotPosted(ctx, rep, messages.Place{Region: region, Participant: name}, branches)
		if err != nil {
			return nil, fmt.Errorf("participant %s: %w", name, err)
		}
		for _, k := range lacking {
			lacksPosting[k.Gid] = true
		}
	}
	for _, tx := range stalled {
		tx.Applied = !lacksPosting[tx.Gid]
	}
	return damaged, nil
}

func (r *Scanner) accountOf(tx *messages.Finished, b *messages.FinishedBranch) accountOf {
	p, _ := r.Table.SplitDatabase(b.URL, b.Account, b.Payload, tx.Slot)
	if p == nil {
		return accountOf{}
	}
	return accountOf{p.Name, r.Table.Account(b.URL, b.Account, b.Payload)}
}

func (r *Scanner) readDamaged(ctx context.Context, rep *Report, region string) (damagedAccounts, error) {
	damaged := damagedAccounts{}
	for name, endpoint := range r.Participants(region) {
		var answer struct {
			Accounts []struct{ Account, Cause string }
		}
		raw, status, err := r.Call(ctx, rep, http.MethodGet, endpoint+protocol.Blocks, nil, nil)
		if err == nil {
			err = json.Unmarshal(raw, &answer)
		}
		if err != nil && status != http.StatusNotFound {
			return nil, fmt.Errorf("the blocks of %s: %w", name, err)
		}
		for _, block := range answer.Accounts {
			if history.IsDamageBlock(block.Cause) {
				damaged[accountOf{name, block.Account}] = true
			}
		}
	}
	return damaged, nil
}
