package storerecovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file handles the branches whose records do not say which database they went to. Replaying one in the wrong database
// would run it twice, and skipping it would lose it. Unless barrier rows decide that, an operator must.

// samplesMax limits the branches of an unregistered address that are inspected.
const samplesMax = 100

func addressOf(b *txn.Branch) string { return cmp.Or(b.Confirm, b.Try, b.Cancel) }

// siblingsOf returns the endpoints of this database and of the participant's others, if a branch names no account and may be in any.
// The participant chooses by the payload, which the coordinator may be unable to read.
func (r *recovery) siblingsOf(b *txn.Branch, region string) (own string, others []string) {
	participant, _ := r.table.Split(addressOf(b))
	if r.replicated() || len(participant.Databases()) < 2 || r.table.Account(addressOf(b), b.Account, b.Payload) != "" {
		return "", nil
	}
	for _, database := range participant.Databases() {
		isOwn := slices.ContainsFunc(r.databases, func(d registry.Participant) bool { return d.Name == database.Name })
		if isOwn && r.usedBy(&database, region) {
			own = database.Endpoints[region]
		} else {
			others = append(others, database.Endpoints[region])
		}
	}
	return own, others
}

// notInSiblings drops the missing replays that another database of the participant has, or may have.
func (r *recovery) notInSiblings(ctx context.Context, missing []*replay) ([]*replay, error) {
	bySibling := map[string][]*replay{}
	for _, p := range missing {
		for _, endpoint := range p.siblings {
			bySibling[endpoint] = append(bySibling[endpoint], p)
		}
	}
	found, maybeCleaned := map[*replay]bool{}, map[*replay]bool{}
	for endpoint, all := range bySibling {
		answers, err := r.inspect(ctx, endpoint, all)
		if err != nil { // Waiting could not end if that database needs its recovery too.
			r.Log.Warn("could not look for branches in another database of the participant", "participant", r.site.Database, "err", err)
		}
		for i, answer := range answers {
			found[all[i]] = found[all[i]] || len(answer.Ops) > 0
			maybeCleaned[all[i]] = maybeCleaned[all[i]] || presenceOf(all[i], answer, false) == unknowable
		}
	}
	var kept []*replay
	for _, p := range missing {
		switch {
		case found[p], (p.guessedElsewhere || maybeCleaned[p]) && p.acknowledgedAt() < r.intactMillis():
		case p.guessedElsewhere, maybeCleaned[p]:
			err := r.needConsent("branch %s of %s names no account, and no database of its participant has it; restore a newer backup, or check its account", p.Branch.ID, p.Tx.Gid)
			if err != nil {
				return nil, err
			}
		default:
			kept = append(kept, p)
		}
	}
	return kept, nil
}

// unregistered has the calls to addresses of no participant, by base URL.
type unregistered map[string]*unregisteredCalls

type unregisteredCalls struct {
	// before has some branches that were acknowledged while the database was intact, and since has some of the others.
	before, since []*replay
}

// baseOf removes the credentials, the query and the last path segment.
func baseOf(address string) string {
	address, _, _ = strings.Cut(address, "?")
	address = address[strings.LastIndex(address, "@")+1:]
	if i := strings.LastIndex(address, "/"); i > 0 && address[i-1] != '/' {
		return address[:i]
	}
	return address
}

func (r *recovery) noteUnregistered(all unregistered, tx *record.Tx) {
	s := &tx.State
	for i := range s.Branches {
		b := &s.Branches[i]
		goal, ok := acknowledged(s, i)
		if !ok || participantOf(r.table, b, slot.Of(string(s.Gid))) != nil {
			continue
		}
		p := &replay{Record: r.routed(s, b, goal)}
		if posting.Decide(p.Record, posting.Evidence{}, posting.Finish).Stop != "" {
			continue
		}
		base := baseOf(addressOf(b))
		if all[base] == nil {
			all[base] = &unregisteredCalls{}
		}
		samples := &all[base].since
		if p.acknowledgedAt() < r.intactMillis() {
			samples = &all[base].before
		}
		if len(*samples) < samplesMax {
			*samples = append(*samples, p)
		}
	}
}

// checkUnregistered is for a history that a replica supplies. No replica receives the branches of unregistered addresses.
//
// A trimmed record names no address. It is only reported, because every recovery from an old backup would otherwise need consent.
func (r *recovery) checkUnregistered(ctx context.Context, open []*record.Tx) error {
	if !slices.ContainsFunc(r.databases, func(d registry.Participant) bool { return !r.onlyReplicas(&d, r.owners) }) {
		return nil
	}
	strays := unregistered{}
	for _, tx := range open {
		r.noteUnregistered(strays, tx)
	}
	r.report("looking for branches of unregistered addresses")
	intact := max(r.intactMillis(), 0)
	trimmed, err := r.noteJournal(ctx, strays, intact, math.MaxInt64)
	if err != nil {
		return err
	}
	if trimmed {
		r.update(func(p *Progress) {
			p.NotCompared = "transactions that are older than --keep-finished no longer name their addresses; " +
				"if an unregistered address has used this database, check its work separately"
		})
	}
	if len(strays) > 0 && intact > 0 { // Only earlier branches can show that an address is another service.
		if _, err := r.noteJournal(ctx, strays, 0, intact); err != nil {
			return err
		}
	}
	return r.requireOtherServices(ctx, strays)
}

// noteJournal notes the transactions that finished in a period. After a page with only trimmed records, it skips the trimmed history.
func (r *recovery) noteJournal(ctx context.Context, strays unregistered, fromMillis, beforeMillis int64) (trimmed bool, _ error) {
	for cursor := ""; ; {
		page, next, err := r.Journal.List(ctx, engine.Filter{Slot: -1, HideTestWrites: true}, cursor, journalPage, fromMillis)
		if err != nil {
			return false, fmt.Errorf("list the finished transactions: %w", err)
		}
		listed := len(page)
		page = slices.DeleteFunc(page, func(tx *record.Tx) bool { return tx.Trimmed })
		trimmed = trimmed || len(page) < listed
		for _, tx := range page {
			if postsEffects(&tx.State) && tx.State.FinishedAt < beforeMillis {
				r.noteUnregistered(strays, tx)
			}
		}
		if cursor = next; next == "" {
			return trimmed, nil
		}
		if len(page) == 0 {
			oldest, err := r.Journal.UntrimmedSince(ctx)
			if err != nil {
				return false, err
			}
			fromMillis = max(fromMillis, oldest)
		}
	}
}

// requireOtherServices needs consent for each unregistered address that was called since the database was intact, and may use it.
func (r *recovery) requireOtherServices(ctx context.Context, all unregistered) error {
	var doubtful []string
	for _, base := range slices.Sorted(maps.Keys(all)) {
		calls := all[base]
		if len(calls.since) == 0 {
			continue
		}
		found, err := r.inspect(ctx, r.databases[0].Endpoints[r.Region], slices.Concat(calls.before, calls.since))
		if err != nil {
			return err
		}
		if !calls.wentElsewhere(found) {
			doubtful = append(doubtful, base)
		}
	}
	if len(doubtful) == 0 {
		return nil
	}
	return r.needConsent("the branches of %d unregistered addresses are not replayed, and they may use this database: %s; "+
		"register each as a participant, or accept this if they are other services", len(doubtful), strings.Join(doubtful[:min(len(doubtful), namedMax)], ", "))
}

// wentElsewhere reports whether the database has none of the branches, although it would still have one that had come to it.
func (c *unregisteredCalls) wentElsewhere(found []inspected) bool {
	if slices.ContainsFunc(found, func(f inspected) bool { return len(f.Ops) > 0 }) {
		return false
	}
	for i, p := range c.before {
		if presenceOf(p, found[i], true) == absent {
			return true
		}
	}
	return false
}
