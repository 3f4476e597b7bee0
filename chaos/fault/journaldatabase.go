package fault

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// JournalDatabase hangs the first of the first region's journal databases. The coordinators must do the rest (O3-spread-journal).
type JournalDatabase struct{ off bool }

// Name implements Fault.
func (JournalDatabase) Name() string { return "journal-database-hangs" }

// Available implements Fault.
func (JournalDatabase) Available(e Env) error {
	if len(e.Deployment.Regions[0].JournalLinks) < 2 {
		return errors.New("the region has only one journal database")
	}
	return nil
}

func (JournalDatabase) disabled() Fault { return JournalDatabase{off: true} }

// Inject drops the database's traffic.
func (f JournalDatabase) Inject(_ context.Context, e Env) (Active, error) {
	a := &hungJournal{unattended{newLost(Lost(f), e)}, e.Deployment.Regions[0].JournalLinks[0]}
	if f.off {
		return a, nil
	}
	return a, a.link.Cut(netproxy.Drop)
}

type hungJournal struct {
	unattended
	link *netproxy.Link
}

// Effective waits until the database's slots are refused, the region then confirms a branch in another slot, and it is failed over.
func (a *hungJournal) Effective(ctx context.Context) (Evidence, error) {
	region := a.e.Deployment.Regions[0]
	coordinator, err := client.Dial(region.GRPC[0])
	if err != nil {
		return Evidence{}, err
	}
	found, err := until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := coordinator.Get(ctx, "{"+region.Accounts[0]+"}unknown") // The first accounts are in the lowest slots.
		return Evidence{What: "the slots of journal database 0 are refused"}, err != nil && strings.Contains(err.Error(), "journal database 0"), nil
	})
	if err := errors.Join(err, coordinator.Close()); err != nil {
		return found, err
	}
	refusedAt := a.e.Log.Now()
	found.What += "; " + region.Name + " still commits in the others"
	if _, err := until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) { return found, a.hasCommittedSince(refusedAt), nil }); err != nil {
		return found, broken(ctx, "a journal database that is down stops only its slots", err)
	}
	return a.awaitFailover(ctx, found)
}

// hasCommittedSince reports whether the first region has run a whole branch in the slots of a working database.
func (a *hungJournal) hasCommittedSince(since int64) bool {
	region, tried := a.e.Deployment.Regions[0], map[string]bool{}
	for _, c := range region.Tap.Calls() {
		if c.Start < since || c.Status != http.StatusOK || slot.Epoch(c.Epoch).Region() != 1 || slot.ShardOf(c.Slot, len(region.JournalLinks)) == 0 {
			continue
		}
		if c.Op == "confirm" && tried[c.Gid] {
			return true
		}
		tried[c.Gid] = tried[c.Gid] || c.Op == "try"
	}
	return false
}

// Recover only heals the link.
func (a *hungJournal) Recover(context.Context) error { return a.Cleanup() }

// Cleanup implements Active.
func (a *hungJournal) Cleanup() error {
	a.link.Heal()
	return nil
}
