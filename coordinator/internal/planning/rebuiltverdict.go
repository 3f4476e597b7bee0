package planning

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file decides whether an operator may commit a transaction that a failover has rebuilt from its participants. It is pure.

// survivors is what the surviving replicated databases have under a gid. They were fenced first, so the failed region adds nothing.
type survivors struct {
	entries []survivingEntry
	// undescribed has the ids of further held or posted branches. Their participant is older, or does not store payloads.
	undescribed []string
	anyPosted   bool
	// silent names a database that has not answered, in a failed region that still has homes.
	silent string
}

type survivingEntry struct {
	protocol.Entry
	participant string
}

func survivorsOf(answered comparison) (s survivors) {
	for _, h := range answered {
		s.anyPosted = s.anyPosted || h.answer.AnyPosted
		ids := slices.Concat(h.answer.Held, h.answer.Posted)
		for _, e := range h.answer.Entries {
			s.add(survivingEntry{e, h.participant.Name})
			ids = slices.DeleteFunc(ids, func(id string) bool { return id == e.ID })
		}
		s.undescribed = append(s.undescribed, ids...)
	}
	slices.SortStableFunc(s.entries, func(a, b survivingEntry) int { return cmp.Compare(a.ID, b.ID) })
	return s
}

// add lists an entry once, even if a home and its replicas have it.
func (s *survivors) add(e survivingEntry) {
	i := slices.IndexFunc(s.entries, func(other survivingEntry) bool {
		return other.ID == e.ID && other.participant == e.participant && other.Name == e.Name && bytes.Equal(other.Payload, e.Payload)
	})
	if i < 0 {
		s.entries = append(s.entries, e)
	} else if e.IsPosted {
		s.entries[i] = e
	}
}

// is reports whether a rebuilt branch would end this entry. Another participant may have a branch with the same id.
func (e survivingEntry) is(b txn.Branch) bool {
	database, _, _ := strings.Cut(strings.TrimPrefix(b.Confirm, registry.Scheme), "/")
	return e.ID == string(b.ID) && (database == e.participant || strings.HasPrefix(database, e.participant+"."))
}

func (e survivingEntry) isPart() bool { return txn.PartOf(e.Payload) > 0 }

// String leaves out the payloads, which may have personal data.
func (s survivors) String() string {
	const listedMax = 10
	var parts []string
	for _, e := range s.entries[:min(len(s.entries), listedMax)] {
		state := "held"
		if e.IsPosted {
			state = "posted"
		}
		parts = append(parts, fmt.Sprintf("branch %q at %s, which %s and is %s", e.ID, e.participant, strings.TrimSpace(e.Effect.String()), state))
	}
	if len(s.entries) > listedMax {
		parts = append(parts, fmt.Sprint(len(s.entries)-listedMax, " more"))
	}
	if len(parts) == 0 {
		return "described none of its branches"
	}
	return strings.Join(parts, "; ") + " (amounts in minor units)"
}

// judgeRebuilt returns the branches to commit, or nil if the transaction may commit by its ids. The error says why it may not commit.
//
// A commit by ids posts the known holds now, and the rest of the failed region's record when that returns. The totals are then exact if
// the holds are a part of that record, and the record balances.
//
//   - A coordinator makes holds only for its record's branches. A posted branch proves that the record was committed, and so balances.
//     Without that proof, the known branches must balance by themselves. A service that declares no conserved quantity has no totals
//     that a coordinator checks, so its record is posted whole, as it would have been without the failover.
//   - A client can make any hold under any id, before or after the failover. Its holds therefore never commit by their ids. They commit
//     with their own payloads, together with every posted branch, and only if all of those balance and no part of them does; see txn.Restored.
func judgeRebuilt(s *txn.State, found survivors) (*txn.Restored, error) {
	if slices.ContainsFunc(found.entries, survivingEntry.isPart) {
		return nil, errors.New("it has parts of a plan for several rows, and nothing shows that none is missing")
	}
	isClients := func(e survivingEntry) bool { return e.ByClient }
	if s.Labels[txn.ClientHoldsLabel] != "" || slices.ContainsFunc(found.entries, isClients) {
		return restoreWhole(s, found)
	}
	isConserved := func(e survivingEntry) bool { return e.Changes != "" }
	if found.anyPosted || !slices.ContainsFunc(found.entries, isConserved) {
		return nil, nil
	}
	isLeftOut := func(e survivingEntry) bool { return !isConserved(e) || !slices.ContainsFunc(s.Branches, e.is) }
	return nil, requireZeroSum(slices.DeleteFunc(slices.Clone(found.entries), isLeftOut))
}

// restoreWhole fails unless the entries are one whole transaction.
func restoreWhole(s *txn.State, found survivors) (*txn.Restored, error) {
	if found.silent != "" {
		return nil, fmt.Errorf("%s does not answer, and may have posted another version", found.silent)
	}
	unknown := slices.Clone(found.undescribed)
	for _, b := range s.Branches {
		if !slices.ContainsFunc(found.entries, func(e survivingEntry) bool { return e.is(b) }) {
			unknown = append(unknown, string(b.ID))
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("a client has sent one of its tries, and no participant has the payload of branch %q", slices.Min(unknown))
	}
	for i := 1; i < len(found.entries); i++ {
		if id := found.entries[i].ID; id == found.entries[i-1].ID {
			return nil, fmt.Errorf("branch %q exists in two versions", id)
		}
	}
	if err := requireZeroSum(found.entries); err != nil {
		return nil, err
	}
	if err := requireIndivisible(found.entries); err != nil {
		return nil, err
	}
	return &txn.Restored{Branches: branchesOf(found.entries)}, nil
}

// requireIndivisible fails if a part of some balanced entries balances too. The rest may then be the same payment under other ids.
func requireIndivisible(entries []survivingEntry) error {
	const comparedMax = 12 // Every subset is added up.
	moving := slices.DeleteFunc(slices.Clone(entries), func(e survivingEntry) bool { return requireZeroSum([]survivingEntry{e}) == nil })
	if len(moving) > comparedMax {
		return fmt.Errorf("%d of its branches move money, and at most %d can be checked", len(moving), comparedMax)
	}
	for subset := 1; subset < 1<<len(moving)-1; subset++ {
		var part []survivingEntry
		for i, e := range moving {
			if subset>>i&1 == 1 {
				part = append(part, e)
			}
		}
		if requireZeroSum(part) == nil {
			return errors.New("some of its branches balance without the others, so it may combine two requests")
		}
	}
	return nil
}

func branchesOf(entries []survivingEntry) (branches []txn.Branch) {
	for _, e := range entries {
		address := registry.Scheme + e.participant + "/" + e.Name + "/"
		branches = append(branches, txn.Branch{ID: txn.BranchID(e.ID), Confirm: address + protocol.OpConfirm, Cancel: address + protocol.OpCancel,
			Account: e.Effect.Account, Payload: e.Payload})
	}
	return branches
}

// requireZeroSum is stricter than txn.Imbalance, because the entries may be only a part of their transaction.
// A branch that may issue money counts like any other, since its debit may be missing. So does a quantity that only some entries report.
func requireZeroSum(entries []survivingEntry) error {
	sums := map[string]*big.Int{}
	for _, e := range entries {
		changes, err := e.changes()
		if err != nil {
			return fmt.Errorf("read the changes of branch %q: %w", e.ID, err)
		}
		for _, c := range changes {
			quantity := strings.TrimSpace(c.Name + " " + c.Currency)
			sum := cmp.Or(sums[quantity], new(big.Int))
			sums[quantity] = sum.Add(sum, big.NewInt(c.Amount))
		}
	}
	for _, quantity := range slices.Sorted(maps.Keys(sums)) {
		if sums[quantity].Sign() != 0 {
			return fmt.Errorf("its known branches change %s by %+d", quantity, sums[quantity])
		}
	}
	return nil
}

// changes falls back to the entry's amount if its service declares no conserved quantity. The debits there must then equal the credits.
func (e survivingEntry) changes() (changes []protocol.Change, _ error) {
	if e.Changes != "" {
		err := json.Unmarshal([]byte(e.Changes), &changes)
		return changes, err
	}
	change := protocol.Change{Name: "the amounts at " + e.participant, Currency: e.Effect.Currency, Amount: e.Effect.Amount}
	if e.Effect.Debit {
		change.Amount = -change.Amount
	}
	return []protocol.Change{change}, nil
}
