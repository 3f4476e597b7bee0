package compare

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// Report is what a run has looked at: one that has looked at nothing has found nothing.
type Report struct {
	Findings []findings.Finding `json:"findings"`
	// Chains compared (tier 1), slots whose sums were compared (tier 2), and their transactions, branches and participants'
	// books (tier 3).
	Chains int `json:"chains"`
	// ChainsMoving were not compared: one journal has events of theirs that the other does not have yet.
	ChainsMoving int    `json:"chains_moving"`
	Slots        int    `json:"slots"`
	Transactions uint64 `json:"transactions"`
	Branches     int    `json:"branches"`
	Books        int    `json:"books"`
	// Accounts counts the replicated accounts that were compared.
	Accounts int `json:"accounts,omitempty"`
	// Published events were looked for in their region's topic.
	Published int `json:"published"`
	// Open are records and effects that are on their way, and were not judged.
	Open int `json:"open"`
	// Bytes exchanged between the reconciler and the regions.
	Bytes int `json:"bytes"`
	// Skipped says what could not be looked at, and why.
	Skipped []string `json:"skipped,omitempty"`
	// Unread says whose books cannot be read at all, and why: no look judges them.
	Unread []string `json:"unread,omitempty"`
	// Partial names the participants and topics that were excluded, or compared only in part.
	Partial []string `json:"partial,omitempty"`
	// LeftOut are regions that were not asked, as the operator said; PassedOver says which times nobody looks at any more, and why.
	LeftOut    []string `json:"left_out,omitempty"`
	PassedOver []string `json:"passed_over,omitempty"`
	// Behind: it was a look at a time that had been looked at before.
	Behind bool `json:"behind,omitempty"`
	// Whole: it was a watch's check of whole books, and not a look at a time.
	Whole bool `json:"whole,omitempty"`

	horizon int64 // the end of the window
	waited  time.Duration
	pacer   Pacer
	// HistoryRows is the most that a whole audit has reported.
	historyRows int64
	now         int64 // unix ms, to tell what has been on its way for long; 0: nothing has
	// unjudged is when those finished that were not judged: they are to be looked at again.
	unjudged messages.Span
	// slow covers the lives of the transactions that took longer than FinishTime.
	slow     messages.Span
	branches map[string][]branchSeen // of one region, by participant
}

// NewReport starts the report of a scan that ends at horizon.
func NewReport(horizon int64, paced Pacer) *Report { return &Report{horizon: horizon, pacer: paced} }

// Charge implements remote.Meter.
func (rep *Report) Charge(bytes int, waited time.Duration) {
	rep.Bytes += bytes
	rep.waited += waited
}

// Waited returns the time in which the scan did no work.
func (rep *Report) Waited() time.Duration { return rep.waited }

// Slept returns the part of Waited in which the scan rested between pages.
func (rep *Report) Slept() time.Duration { return rep.pacer.slept }

// Unjudged returns the period that must be compared again.
func (rep *Report) Unjudged() messages.Span { return rep.unjudged }

// Slow returns the period that covers the lives of slow transactions.
func (rep *Report) Slow() messages.Span { return rep.slow }

// Distinct leaves one of each finding.
func (rep *Report) Distinct() {
	seen := map[string]bool{}
	for i := range rep.Findings {
		findings.Identify(&rep.Findings[i])
	}
	rep.Findings = slices.DeleteFunc(rep.Findings, func(f findings.Finding) bool {
		was := seen[f.ID]
		seen[f.ID] = true
		return was
	})
}

// NoteLeftOut says of holds that nobody knows who was not asked: the transaction may be a lost region's.
func (rep *Report) NoteLeftOut() {
	for i := range rep.Findings {
		f := &rep.Findings[i]
		if len(rep.LeftOut) > 0 && f.Participant != "" && (f.Class == findings.PhantomHold || f.Class == findings.TxMissing) {
			f.Text += "; left out and not asked: " + strings.Join(rep.LeftOut, ", ")
		}
	}
}

// open counts what finished at a time (unix ms) and is on its way.
func (rep *Report) open(at int64) {
	rep.Open++
	rep.unjudged.Add(at)
}

func (rep *Report) Skip(format string, args ...any) {
	rep.Skipped = append(rep.Skipped, fmt.Sprintf(format, args...))
}

func (rep *Report) NotRead(format string, args ...any) {
	if s := fmt.Sprintf(format, args...); !slices.Contains(rep.Unread, s) {
		rep.Unread = append(rep.Unread, s)
	}
}

func (rep *Report) NotePartial(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(rep.Partial, text) {
		rep.Partial = append(rep.Partial, text)
	}
}

// OldestInFlight returns when the oldest transaction finished that was not compared, because it is still replicating. ok is false without one.
func (rep *Report) OldestInFlight() (_ time.Time, ok bool) {
	return time.UnixMilli(rep.unjudged.From), rep.Open > 0
}

// Excluded describes the data that a scan has left out although nothing has failed. A repeat of the scan may leave it out too.
func (rep *Report) Excluded() []string {
	all := slices.Concat(rep.Unread, rep.Partial)
	for _, region := range rep.LeftOut {
		all = append(all, "region "+region+": it was left out")
	}
	return all
}

// burst is how long a paced scan works before it rests.
const burst = 200 * time.Millisecond

// Pacer spreads a long scan's rest between its pages, so that payments do not compete with all of it at once.
// The zero value never rests.
type Pacer struct {
	Share float64
	Began time.Time
	// slept is the time spent resting.
	slept time.Duration
}

// Pace rests until the scan is within its share. Call it only between pages that are judged independently.
// If ctx ends, the next request reports that.
func (rep *Report) Pace(ctx context.Context) {
	p := &rep.pacer
	if p.Share == 0 {
		return
	}
	ratio := (1 - p.Share) / p.Share
	busy := time.Since(p.Began) - rep.waited
	owed := time.Duration(float64(busy)*ratio) - p.slept
	if owed > time.Duration(float64(burst)*ratio) && remote.Sleep(ctx, owed) == nil {
		p.slept += owed
		rep.waited += owed
	}
}
