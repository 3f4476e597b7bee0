package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lets a new payment start from a read that the arbiter has not confirmed, which saves up to two round trips.
//
// Such a read may come from a region that was failed over, and may lack the binding of the client's key. That does no harm:
//  1. It leads to at most one transaction, which names the epochs that were read. The coordinator commits it only if no
//     failover had promoted those accounts when it began, so the commit confirms the read.
//  2. The only outcome that the client learns is that commit. For anything else, the request starts again with a confirmed
//     read, as it would after a crash.

// homesLabel is part of the coordinator's API.
const homesLabel = "lockstep.homes"

// maxHomesBytes is the coordinator's limit for a label.
const maxHomesBytes = 256

// ProvisionalHomes returns the value of homesLabel, or "" if the view is confirmed.
func (v View) ProvisionalHomes() string {
	var pairs []string
	for id, snap := range v {
		if snap.isProvisional {
			pairs = append(pairs, fmt.Sprintf("%d:%d", slot.Of(id), snap.epoch))
		}
	}
	slices.Sort(pairs)
	return strings.Join(slices.Compact(pairs), " ")
}

// Provisionally returns an action as it may follow a provisional read, or nil if it requires a confirmed one.
// last is the answer that has led to it.
func Provisionally(action Action, last Answer, homes string) Action {
	switch a := action.(type) {
	case Read:
		if len(a.IDs) == 0 {
			return a
		}
	case Screen:
		return a
	case Execute:
		if a.MayAnswerAtCommit && last.Kind != Executed && len(homes) <= maxHomesBytes {
			labels := map[string]string{homesLabel: homes}
			maps.Copy(labels, a.Tx.Labels)
			a.Tx.Labels = labels
			return a
		}
	case Finish:
		hasCommitted := last.Kind == Executed && last.AsSent && last.Transaction.Committed()
		if hasCommitted || last.Kind == Failed && Retryable(a.Err) {
			return a
		}
	}
	return nil
}
