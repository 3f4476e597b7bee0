package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the scenarios with two of each store, and reads a region's databases as one.

func spreadScenarios() []Scenario {
	const stores = "; two journal databases, etcd clusters and wallet databases in each region"
	killed := Unattended()
	killed.ID, killed.Title, killed.Spread = "O3-spread", killed.Title+stores, true
	killed.Own = OnPostgreSQL // Its pools would exhaust the connections of a shared server.
	hung := killed
	hung.ID, hung.Title = "O3-spread-journal", "a journal database hangs and stops only its slots, until the region is failed over and back without a command"+stores
	hung.Fault, hung.Crash, hung.Arms = fault.JournalDatabase{}, false, armed("I3")
	return []Scenario{killed, hung}
}

// readJournal also fails if a database has an event of another one's slots.
func readJournal(ctx context.Context, region *proc.Region) (decided []check.Decided, events []check.Event, _ error) {
	addresses := region.Journals()
	for i, address := range addresses {
		d, e, err := check.ReadJournal(ctx, region.Name, address)
		decided, events = append(decided, d...), append(events, e...)
		if len(addresses) > 1 && slices.ContainsFunc(e, func(e check.Event) bool { return slot.ShardOf(e.Slot, len(addresses)) != i }) {
			err = errors.Join(err, fmt.Errorf("journal database %d of %s has events of another database's slots", i, region.Name))
		}
		if err != nil {
			return decided, events, err
		}
	}
	return decided, events, nil
}

func (r *running) readReaches(ctx context.Context, region *proc.Region) (all []check.Reach, _ error) {
	for _, address := range region.Journals() {
		part, err := check.ReadReaches(ctx, region.Name, address, r.log.Now)
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
	return all, nil
}

// readSnapshot needs no common snapshot, because each database's wallets and transit accounts balance on their own.
func (r *running) readSnapshot(ctx context.Context, region *proc.Region) (all check.Snapshot, _ error) {
	for _, address := range region.DBs() {
		part, err := check.ReadSnapshot(ctx, region.Name, address, r.log.Now)
		if err != nil {
			return part, err
		}
		part.Accounts = addAccounts(all.Accounts, part.Accounts)
		all = part
	}
	return all, nil
}

func (r *running) readGlimpse(ctx context.Context, region *proc.Region) (all check.Glimpse, _ error) {
	for _, address := range region.DBs() {
		part, err := check.ReadGlimpse(ctx, region.Name, address, region.Barrier, r.log.Now)
		if err != nil {
			return part, err
		}
		part.Branches += all.Branches
		part.Odd = append(all.Odd, part.Odd...)
		all = part
	}
	return all, nil
}

func readBook(ctx context.Context, region *proc.Region) (check.Book, error) {
	all := check.Book{Region: region.Name}
	for _, address := range region.DBs() {
		part, err := check.ReadBook(ctx, region.Name, address, region.Barrier)
		all.Accounts = addAccounts(all.Accounts, part.Accounts)
		all.Transfers = append(all.Transfers, part.Transfers...)
		all.Entries = append(all.Entries, part.Entries...)
		all.Below = append(all.Below, part.Below...)
		all.Rows = append(all.Rows, part.Rows...)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// addAccounts sums the platform's accounts, which exist in every database.
func addAccounts(all, more []check.Account) []check.Account {
	earlier := len(all)
	for _, a := range more {
		i := slices.IndexFunc(all[:earlier], func(other check.Account) bool { return a.House() && other.ID == a.ID })
		if i < 0 {
			all = append(all, a)
			continue
		}
		all[i].DebitsPending += a.DebitsPending
		all[i].DebitsPosted += a.DebitsPosted
		all[i].CreditsPending += a.CreditsPending
		all[i].CreditsPosted += a.CreditsPosted
	}
	return all
}

// readEtcd returns each slot from its own cluster, and the sorted gids of all clusters.
func readEtcd(ctx context.Context, region *proc.Region) (slots []check.Held, live []string, _ error) {
	clusters := region.EtcdClusters()
	for i, members := range clusters {
		held, gids, err := check.ReadRegion(ctx, members[0].Addr)
		if err != nil {
			return nil, nil, err
		}
		slots = append(slots, slices.DeleteFunc(held, func(h check.Held) bool { return slot.ShardOf(h.Slot, len(clusters)) != i })...)
		live = append(live, gids...)
	}
	slices.Sort(live)
	return slots, live, nil
}
