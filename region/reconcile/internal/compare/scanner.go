// Package compare finds drift in journals, branches and accounts, and closes findings whose drift is gone. It repairs nothing.
package compare

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Scanner compares, and is safe for one use at a time. reconcile.Reconciler documents its settings.
type Scanner struct {
	remote.Client
	Owners     *slot.Map
	ReadOwners func(context.Context) (*slot.Map, error)
	SettledTo  func(context.Context) int64
	Audit      func(ctx context.Context, text, id string) error

	StaleAfter, JournalsReach, Moving, AwaitReplicas time.Duration
	Concurrent, Incremental                          bool

	// Compared has, by region, the gids that a watch's latest windows have found in the journal. It may be nil.
	Compared map[string]*RecentGids
	looked   looked

	// SkipHistoryTables leaves out the sidecars' history tables, which may be large.
	SkipHistoryTables bool
}

// Fork returns a scanner with the same settings, for a separate scan that ends at a time.
func (r *Scanner) Fork(before int64) *Scanner {
	other := *r
	other.looked = newLooked(before)
	return &other
}

// Rescan returns the findings of an earlier period. It fails if any part could not be compared.
func (r *Scanner) Rescan(ctx context.Context, from, to int64) ([]findings.Finding, error) {
	rep, err := r.Scan(ctx, from, to, SecondPass, Pacer{})
	if err == nil && len(rep.Skipped) > 0 {
		err = fmt.Errorf("not everything could be scanned: %s", rep.Skipped[0])
	}
	return rep.Findings, err
}

// Pass is what a look is for: one on demand looks at everything. A watch's first one leaves whole books out, which it checks beside. One
// that repeats a window leaves out all that is of no window, and the second pass also the topics, which would be read from that time on.
type Pass int

const (
	onDemand Pass = iota
	// QuickPass is FirstPass without the topics and the undriven transactions, which its watch compares less often.
	QuickPass
	FirstPass
	// LatePass is the first look at what came late: old as it is, it is on its way to other regions since a moment.
	LatePass
	AgainPass
	SecondPass
)

// first says whether a look is the first at its window: it has what is of no window too.
func (p Pass) first() bool { return p <= FirstPass }

// Detect looks for drift among transactions that finished in [from, to) (unix ms). What is not reachable is skipped and
// said so.
func (r *Scanner) Detect(ctx context.Context, from, to int64) (*Report, error) {
	return r.Scan(ctx, from, to, onDemand, Pacer{})
}

func (r *Scanner) Scan(ctx context.Context, from, to int64, how Pass, paced Pacer) (*Report, error) {
	to = closed(from, to)
	rep := &Report{horizon: to, LeftOut: r.LeftOut(), Behind: !how.first(), pacer: paced}
	if how.first() || how == AgainPass { // else it may have come late just now
		rep.now = time.Now().UnixMilli()
	}
	r.looked = newLooked(to)
	heads := r.CompareHeads(ctx, rep)
	if err := r.CompareJournals(ctx, rep, heads, from, to); err != nil {
		return rep, err
	}
	r.settlements(ctx, rep, slices.Sorted(maps.Keys(heads)))
	if how.first() {
		r.ownEnds(ctx, rep, heads)
	}
	if how != SecondPass && how != QuickPass {
		r.CompareOutboxes(ctx, rep, from, to)
	}
	r.PerRegion(rep, func(r *Scanner, rep *Report, region string) {
		r.unread(rep, region)
		r.CompareBranches(ctx, rep, region, from, to, how)
	})
	if how.first() && how != QuickPass { // it is of no window
		r.FindUndriven(ctx, rep)
	}
	if how == onDemand {
		r.compareStates(ctx, rep, from)
	}
	rep.NoteLeftOut()
	rep.Distinct()
	if how == onDemand && !r.Incremental {
		r.looked.found = map[string]bool{}
		for i := range rep.Findings {
			r.looked.found[rep.Findings[i].ID] = true
		}
	}
	return rep, nil
}

// stale says whether what finished at a time and has not come is a finding; it is on its way else. It is to be looked at again in
// either case.
func (r *Scanner) stale(rep *Report, at int64) bool {
	if r.StaleAfter == 0 || rep.now-at < r.StaleAfter.Milliseconds() {
		rep.open(at)
		return false
	}
	rep.unjudged.Add(at)
	return true
}

// unread says which of a region's participants cannot be asked.
func (r *Scanner) unread(rep *Report, region string) {
	for _, p := range r.Table.Databases() {
		why := ""
		switch e := p.Endpoints[region]; {
		case e == "":
		case slices.Contains(r.Excluded, p.Name):
			rep.NotePartial("participant %s: excluded from this scan", p.Name)
		case remote.BarrierOnly(&p, region):
			rep.NotePartial("participant %s: it is %s, so only its barrier rows were compared with TCC decisions", p.Name, p.Placement)
		case p.Can == nil:
			why = "it was never probed (lockstep participant probe)"
		case !p.Can.Apply:
			why = "it has no apply, so it must be declared shared or pinned and also serve " + protocol.Inspect + ", as the Go SDK does"
		case !strings.HasPrefix(e, "http"):
			why = "its endpoint is gRPC, and the reconciler asks over HTTP"
		}
		if why != "" {
			rep.NotRead("participant %s in %s: %s", p.Name, region, why)
		}
	}
}

// answers says whether a participant answers at all, within the ordinary time: one that does not is not waited for with what may take long.
func (r *Scanner) answers(ctx context.Context, rep *Report, region, name, endpoint string) bool {
	_, status, err := r.Call(ctx, rep, http.MethodGet, endpoint+protocol.Probe, nil, nil)
	if status == 0 {
		rep.Skip("participant %s in %s: %v", name, region, err)
	}
	return status != 0
}

// last says that the mutant leaves a page out: the last one (package mutant). Never, in a build without it.
func last(page *messages.FinishedAnswer) bool {
	return page.Next == 0 && mutant.On(mutant.SkipsLastPage)
}

// arrived says that what is on its way to a region is to be judged as if it were there: the mutant's alone.
func arrived() bool { return mutant.On(mutant.WatermarkTooLate) }

// closed is the time before which what has finished is judged: the mutant leaves the last of it out.
func closed(from, to int64) int64 {
	if mutant.On(mutant.LooksTooEarly) {
		return max(from, to-mutant.LookEarlier.Milliseconds())
	}
	return to
}

// guess makes the mutant end a hold that a person must decide on, whether its try has a barrier row or not.
func guess(f *findings.Finding) {
	if mutant.On(mutant.GuessesAmbiguous) {
		f.Repair = "cancel it"
	}
}
