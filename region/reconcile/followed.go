package reconcile

import (
	"context"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
)

// follow adds some of a participant's replicas to those that each window compares again.
func (w *Scheduler) follow(rep *compare.Report, name string, differing map[compare.ReplicaOf]*compare.Difference) {
	if w.Survivors || len(differing) == 0 || !w.Scanner.IsReplicated(name) {
		return
	}
	if w.followed == nil {
		w.followed = map[string]map[compare.ReplicaOf]*compare.Difference{}
	}
	if w.followed[name] == nil {
		w.followed[name] = map[compare.ReplicaOf]*compare.Difference{}
	}
	for at, d := range differing {
		switch followed := w.followed[name]; {
		case followed[at] != nil:
		case len(followed) == compare.MaxFollowedUp:
			rep.TooManyDiffer(name)
		default:
			followed[at] = d
		}
	}
}

// followUp compares the followed replicas again, and reports those that lack postings.
func (w *Scheduler) followUp(ctx context.Context, rep *compare.Report) {
	for _, name := range slices.Sorted(maps.Keys(w.followed)) {
		followed := w.followed[name]
		maps.DeleteFunc(followed, func(at compare.ReplicaOf, _ *compare.Difference) bool {
			return w.Scanner.Participants(at.Region)[name] == ""
		})
		if len(followed) == 0 {
			delete(w.followed, name)
			continue
		}
		// The findings are listed first, because a repair may end a shortfall and its finding just after the reading.
		if known, err := List(ctx, w.Arbiter); err != nil {
			rep.Skip("accounts of %s: %v", name, err)
		} else {
			w.Scanner.Fork(w.at.To).ReportLacking(ctx, rep, name, followed, known, w.at.VerifiedTo())
		}
		if len(followed) > 0 {
			rep.NotePartial("accounts of %s: the states of some replicas, because their postings differ from their home's; each scan compares them again", name)
		}
	}
	if len(rep.Skipped) == 0 {
		w.Scanner.NoteFinished(ctx, w.followed, w.Settle)
	}
}
