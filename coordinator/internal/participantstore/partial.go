package participantstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file remembers that two copies of a database may have served.
//
// Only an entry that has missed a region allows that (entry.go). Either copy then lacks commits that are older than its own last one,
// so a recovery must not rely on its times. The entry's coordinator stores that before the process takes a call. It forgets it only
// after every region requires a token of one copy, and that copy has everything that those regions knew.

// UnforkedUntil returns the Unix time in milliseconds until which only one copy of a database has served.
// That is math.MaxInt64 if every region rules out a fork, and storecheck.IntactUnknown if no such time is known.
func (w *Witness) UnforkedUntil(ctx context.Context, id string) (millis int64, _ error) {
	consulted, err := w.consult(ctx)
	if err != nil {
		return 0, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch d := w.known[id]; {
	case d == nil, slices.Contains(partiallyEntered(consulted.reports), id):
		return storecheck.IntactUnknown, nil
	case !consulted.complete: // A region that does not answer may have made a partial entry since it last did.
		return max(d.unforkedMillis, storecheck.IntactUnknown), nil
	}
	return math.MaxInt64, nil
}

// noteUnforked takes a consultation that began at a time.
func (w *Witness) noteUnforked(consulted consultation, began time.Time) {
	partial := partiallyEntered(consulted.reports)
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, d := range w.known {
		if slices.Contains(partial, id) {
			d.unforkedMillis = 0
		} else if consulted.complete {
			d.unforkedMillis = began.UnixMilli()
		}
	}
}

func partiallyEntered(reports []Knowledge) (ids []string) {
	for _, k := range reports {
		if k.PartialEntry {
			ids = append(ids, k.ID)
		}
	}
	return ids
}

// adoptForkRecords takes what other processes of this region have stored.
func (w *Witness) adoptForkRecords(stored []Knowledge) {
	for _, id := range partiallyEntered(stored) {
		w.notePartialEntry(id)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range stored {
		if d := w.known[k.ID]; d != nil {
			d.unforkedMillis = max(d.unforkedMillis, k.UnforkedMillis)
		}
	}
}

func (w *Witness) notePartialEntry(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[id]; d != nil {
		d.partialEntries++
		w.version++
	}
}

func (w *Witness) partialEntries(id string) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[id]; d != nil {
		return d.partialEntries
	}
	return 0
}

// completeEntries enters each database with a partial entry again, once every region answers.
func (w *Witness) completeEntries(ctx context.Context, consulted consultation) (failures error) {
	table := w.Table()
	if table == nil || !consulted.complete || len(partiallyEntered(consulted.reports)) == 0 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := w.takeOver(limited); err != nil { // The entry's coordinator may have been removed.
		return err
	}
	for _, database := range table.Databases() {
		for region, endpoint := range database.Endpoints {
			site := Site{region, database.Name}
			if err := w.completeEntry(ctx, w.Bindings()[site].ID, endpoint); err != nil {
				failures = errors.Join(failures, fmt.Errorf("enter %s again: %w", site, err))
			}
		}
	}
	return failures
}

func (w *Witness) completeEntry(ctx context.Context, id, endpoint string) error {
	partial := w.partialEntries(id)
	if partial == 0 {
		return nil
	}
	// A database that is being recovered would pass the entry, and its recovery must keep seeing the partial one.
	if passes, err := w.passes(ctx, id, endpoint); !passes {
		return err
	}
	if result, err := w.enter(ctx, id, endpoint, ""); !result.isComplete {
		return err
	}
	if passes, err := w.passes(ctx, id, endpoint); !passes { // The announcement's answers may name later commits.
		return err
	}
	w.mu.Lock()
	if d := w.known[id]; d != nil && d.partialEntries == partial {
		d.partialEntries = 0
		w.version++
	}
	w.mu.Unlock()
	return w.Save(ctx)
}

func (w *Witness) passes(ctx context.Context, id, endpoint string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoCheck})
	return err == nil && report.Identity.ID == id && report.Problem == nil, err
}
