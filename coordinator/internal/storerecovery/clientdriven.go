package storerecovery

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lists the XA transactions and workflows that a database may have lost. Their clients do the work, so no record has
// the calls to replay.

const (
	// namedMax limits the gids in the message that stops a recovery, and casesMax those that an accepted loss lists.
	namedMax = 10
	casesMax = 1000
)

// listClientDriven needs the operator's consent if any was open or has finished since the database was last intact.
func (r *recovery) listClientDriven(ctx context.Context, open []*record.Tx) error {
	if !r.hasHomes() {
		return nil
	}
	var lost []string
	note := func(all []*record.Tx) {
		for _, tx := range all {
			if r.mayLack(tx) {
				lost = append(lost, tx.State.Mode.String()+" "+string(tx.State.Gid))
			}
		}
	}
	note(open)
	intact := r.identity.IntactMillis - clockMargin.Milliseconds()
	for _, mode := range []txn.Mode{txn.ModeXA, txn.ModeWorkflow} {
		for cursor := ""; ; {
			page, next, err := r.Journal.List(ctx, engine.Filter{Mode: mode, Slot: -1, HideTestWrites: true}, cursor, journalPage, max(intact, 0))
			if err != nil {
				return fmt.Errorf("list the %s transactions: %w", mode, err)
			}
			note(page)
			if cursor = next; next == "" {
				break
			}
		}
	}
	slices.Sort(lost)
	if lost = slices.Compact(lost); len(lost) == 0 {
		return nil
	}
	if err := r.needConsent("the database may lack the work of %d XA transactions or workflows, which only their clients can repeat, such as %s; "+
		"restore a newer backup, or check each after the recovery", len(lost), strings.Join(lost[:min(len(lost), namedMax)], ", ")); err != nil {
		return err
	}
	for _, name := range lost[min(len(lost), namedMax):min(len(lost), casesMax)] {
		r.addCase("accepted: the database may lack the work of " + name)
	}
	return nil
}

// mayLack reports whether an XA transaction or a workflow may have written to this database.
//
// A workflow's record does not name the services of its steps, a trimmed record names none at all, and an unregistered address may use
// any database. Every database may then be affected, except a replicated one: its accounts change only by transactions that a coordinator drives.
// An aborted workflow counts too, because the backup may have a step and lack its compensation.
func (r *recovery) mayLack(tx *record.Tx) bool {
	s := &tx.State
	takesAny := slices.ContainsFunc(r.databases, func(d registry.Participant) bool { return d.EffectivePlacement() != registry.Replicated })
	switch {
	case s.Mode == txn.ModeWorkflow:
		return takesAny
	case s.Mode != txn.ModeXA, s.Phase.Decided() && !s.Phase.Commit():
		return false
	case tx.Trimmed:
		return takesAny
	}
	n := slot.Of(string(s.Gid))
	return slices.ContainsFunc(s.Branches, func(b txn.Branch) bool {
		database := participantOf(r.table, &b, n)
		if database == nil {
			return takesAny
		}
		account := r.table.AccountSlot(b.Confirm, b.Account, b.Payload, n)
		site := participantstore.Site{Region: database.DataRegion(account, r.owners[account], r.Place.RegionName), Database: database.Name}
		return r.Witness.Bindings()[site].ID == r.identity.ID
	})
}
