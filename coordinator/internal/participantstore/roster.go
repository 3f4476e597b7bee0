package participantstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file keeps the list of a participant's processes, which vouch for a restarted server. Package storeguard has the argument.
// Time only decides when to retire a process. A running one then enters again.

const (
	// searchEvery is how often processes that have not answered are looked for. After retireAfter they are retired.
	searchEvery = 3 * time.Second
	retireAfter = 8 * time.Second
	// samplesPerProcess misses a process behind a random load balancer in 2% of the searches.
	samplesPerProcess = 4
)

// sightings has when each listed process of a database last answered, or was first listed.
type sightings struct {
	at       map[string]time.Time
	notes    map[string]string
	searched time.Time
}

// errNoRoster means that a process cannot be retired. No other may be then, because its row is unknown.
var errNoRoster = errors.New("one of its processes has an older SDK, or cannot use the database")

// allEnrol reports whether every coordinator of this region is known to keep the roster.
func (w *Witness) allEnrol(ctx context.Context) bool {
	for _, cluster := range w.clusters() {
		if cluster == nil {
			return false
		}
		_, members, err := etcdstore.Holders(ctx, cluster, 0, 0)
		if err != nil {
			w.Log.Debug("could not read the releases of the region's coordinators", "err", err)
			return false
		}
		for _, member := range members {
			if !member.EnrolsProcesses {
				return false
			}
		}
	}
	return true
}

// sample checks the database on new connections, to reach each process, until isDone accepts a roster.
func (w *Witness) sample(ctx context.Context, endpoint, action string, roster *storecheck.Roster, isDone func(*storecheck.Roster) bool) error {
	ctx = context.WithValue(context.WithValue(ctx, ownConnectionKey{}, true), meetingKey{}, true)
	for left := max(samples, samplesPerProcess*len(roster.Processes)); left > 0 && !isDone(roster); left-- {
		report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: action})
		if roster = report.Roster; err != nil || roster == nil {
			return cmp.Or(err, errNoRoster)
		}
	}
	return nil
}

// vouchedServer returns the server of a report if it has only restarted and has every acknowledged commit, and "" otherwise.
func (w *Witness) vouchedServer(ctx context.Context, endpoint string, report storecheck.Report) string {
	if !w.mayBeCopy(report) || report.Roster == nil || !report.Roster.Restarted || report.Identity.Region != w.Region || !w.allPeersEnrol.Load() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	err := w.readBindings(ctx) // They have the token of an entry that has missed this region.
	if err == nil {
		err = w.sample(ctx, endpoint, storecheck.DoVouch, report.Roster, func(r *storecheck.Roster) bool { return r.Vouched })
	}
	if err == nil {
		report, err = w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoVouch})
	}
	if err != nil {
		w.Log.Warn("could not ask a participant's processes whether its restarted database is complete", "err", err)
	} else if report.Roster != nil && report.Roster.Vouched {
		return report.Server
	}
	return ""
}

// silentProcesses notes a roster, and returns the processes that have not answered for a period.
func (w *Witness) silentProcesses(id string, roster *storecheck.Roster, period time.Duration) (silent []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.known[id]
	if d == nil {
		return nil
	}
	seen := map[string]time.Time{}
	for process, note := range roster.Processes {
		if seen[process] = d.sightings.at[process]; seen[process].IsZero() || process == roster.Own || note != d.sightings.notes[process] {
			seen[process] = time.Now()
		} else if time.Since(seen[process]) >= period {
			silent = append(silent, process)
		}
	}
	d.sightings.at = seen
	d.sightings.notes = roster.Processes
	return silent
}

// beginSearch reports whether a search is due. A process can be forgotten only while every region answers.
func (w *Witness) beginSearch(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.known[id]
	if d == nil || time.Since(d.sightings.searched) < searchEvery || time.Since(time.UnixMilli(d.unforkedMillis)) > 2*consultEvery {
		return false
	}
	d.sightings.searched = time.Now()
	return true
}

// pruneRoster forgets the processes that have ended, because they could not vouch after the next restart.
func (w *Witness) pruneRoster(ctx context.Context, id, endpoint string, roster *storecheck.Roster) error {
	allAnswer := func(latest *storecheck.Roster) bool {
		roster = latest
		return len(w.silentProcesses(id, roster, searchEvery)) == 0
	}
	if allAnswer(roster) || !w.allPeersEnrol.Load() || !w.beginSearch(id) {
		return nil
	}
	if err := w.sample(ctx, endpoint, storecheck.DoCheck, roster, allAnswer); errors.Is(err, errNoRoster) {
		return nil
	} else if err != nil {
		return err
	}
	return w.forget(ctx, id, endpoint, w.silentProcesses(id, roster, retireAfter))
}

func (w *Witness) forget(ctx context.Context, id, endpoint string, processes []string) error {
	forEach := func(action string) error {
		for _, process := range processes {
			if _, err := w.Ask(ctx, endpoint, storecheck.Request{Do: action, Token: process}); err != nil {
				return fmt.Errorf("%s process %s: %w", action, process, err)
			}
		}
		return nil
	}
	if err := forEach(storecheck.DoRetire); err != nil || len(processes) == 0 {
		return err
	}
	// The entry's token follows every commit whose answer a coordinator may still use.
	if result, err := w.enter(ctx, id, endpoint, ""); !result.isHeardByAll {
		return err
	}
	if err := w.Save(ctx); err != nil {
		return err
	}
	return forEach(storecheck.DoForget)
}
