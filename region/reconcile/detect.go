package reconcile

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Charge implements remote.Meter.
func (rep *ScanReport) Charge(bytes int, waited time.Duration) {
	rep.Bytes += bytes
	rep.waited += waited
}

// Scanner compares, and is safe for one use at a time. reconcile.Reconciler documents its settings.
type Scanner struct {
	remote.Client
	Owners     *slot.Map
	ReadOwners func(context.Context) (*slot.Map, error)
	SettledTo  func(context.Context) int64
	Audit      func(ctx context.Context, text, id string) error

	StaleAfter, JournalsReach, Moving, AwaitReplicas time.Duration
	Concurrent, Incremental                          bool

	// compared has, by region, the gids that a watch's latest windows have found in the journal. It may be nil.
	compared map[string]*recentGids
	looked   looked
}

// fork returns a scanner with the same settings, for a separate scan that ends at a time.
func (r *Scanner) fork(before int64) *Scanner {
	other := *r
	other.looked = newLooked(before)
	return &other
}

// rescan returns the findings of an earlier period. It fails if any part could not be compared.
func (r *Scanner) rescan(ctx context.Context, from, to int64) ([]Finding, error) {
	rep, err := r.Scan(ctx, from, to, secondPass, pacer{})
	if err == nil && len(rep.Skipped) > 0 {
		err = fmt.Errorf("not everything could be scanned: %s", rep.Skipped[0])
	}
	return rep.Findings, err
}

// newReport starts the report of a scan that ends at horizon.
func newReport(horizon int64, paced pacer) *ScanReport {
	return &ScanReport{horizon: horizon, pacer: paced}
}

// Waited returns the time in which the scan did no work.
func (rep *ScanReport) Waited() time.Duration { return rep.waited }

// Slept returns the part of Waited in which the scan rested between pages.
func (rep *ScanReport) Slept() time.Duration { return rep.pacer.slept }

// Unjudged returns the period that must be compared again.
func (rep *ScanReport) Unjudged() Span { return rep.unjudged }

// Slow returns the period that covers the lives of slow transactions.
func (rep *ScanReport) Slow() Span { return rep.slow }

// pass is what a look is for: one on demand looks at everything. A watch's first one leaves whole books out, which it checks beside. One
// that repeats a window leaves out all that is of no window, and the second pass also the topics, which would be read from that time on.
type pass int

const (
	onDemand pass = iota
	// quickPass is firstPass without the topics and the undriven transactions, which its watch compares less often.
	quickPass
	firstPass
	// latePass is the first look at what came late: old as it is, it is on its way to other regions since a moment.
	latePass
	againPass
	secondPass
)

// first says whether a look is the first at its window: it has what is of no window too.
func (p pass) first() bool { return p <= firstPass }

// ScanReport is what a run has looked at: one that has looked at nothing has found nothing.
type ScanReport struct {
	Findings []Finding `json:"findings"`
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
	// Partial names the participants that were excluded, or compared only in part.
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
	pacer   pacer
	// HistoryRows is the most that a whole audit has reported.
	historyRows int64
	now         int64 // unix ms, to tell what has been on its way for long; 0: nothing has
	// unjudged is when those finished that were not judged: they are to be looked at again.
	unjudged Span
	// slow covers the lives of the transactions that took longer than FinishTime.
	slow     Span
	branches map[string][]branchSeen // of one region, by participant
}

// Detect looks for drift among transactions that finished in [from, to) (unix ms). What is not reachable is skipped and
// said so.
func (r *Scanner) Detect(ctx context.Context, from, to int64) (*ScanReport, error) {
	return r.Scan(ctx, from, to, onDemand, pacer{})
}

func (r *Scanner) Scan(ctx context.Context, from, to int64, how pass, paced pacer) (*ScanReport, error) {
	to = closed(from, to)
	rep := &ScanReport{horizon: to, LeftOut: r.LeftOut(), Behind: !how.first(), pacer: paced}
	if how.first() || how == againPass { // else it may have come late just now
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
	if how != secondPass && how != quickPass {
		r.CompareOutboxes(ctx, rep, from, to)
	}
	r.perRegion(rep, func(r *Scanner, rep *ScanReport, region string) {
		r.unread(rep, region)
		r.CompareBranches(ctx, rep, region, from, to, how)
	})
	if how.first() && how != quickPass { // it is of no window
		r.FindUndriven(ctx, rep)
	}
	if how == onDemand {
		r.compareStates(ctx, rep, from)
	}
	rep.NoteLeftOut()
	rep.distinct()
	if how == onDemand && !r.Incremental {
		r.looked.found = map[string]bool{}
		for i := range rep.Findings {
			r.looked.found[rep.Findings[i].ID] = true
		}
	}
	return rep, nil
}

// distinct leaves one of each finding.
func (rep *ScanReport) distinct() {
	seen := map[string]bool{}
	for i := range rep.Findings {
		findings.Identify(&rep.Findings[i])
	}
	rep.Findings = slices.DeleteFunc(rep.Findings, func(f Finding) bool {
		was := seen[f.ID]
		seen[f.ID] = true
		return was
	})
}

// NoteLeftOut says of holds that nobody knows who was not asked: the transaction may be a lost region's.
func (rep *ScanReport) NoteLeftOut() {
	for i := range rep.Findings {
		f := &rep.Findings[i]
		if len(rep.LeftOut) > 0 && f.Participant != "" && (f.Class == PhantomHold || f.Class == TxMissing) {
			f.Text += "; left out and not asked: " + strings.Join(rep.LeftOut, ", ")
		}
	}
}

// open counts what finished at a time (unix ms) and is on its way.
func (rep *ScanReport) open(at int64) {
	rep.Open++
	rep.unjudged.Add(at)
}

// stale says whether what finished at a time and has not come is a finding; it is on its way else. It is to be looked at again in
// either case.
func (r *Scanner) stale(rep *ScanReport, at int64) bool {
	if r.StaleAfter == 0 || rep.now-at < r.StaleAfter.Milliseconds() {
		rep.open(at)
		return false
	}
	rep.unjudged.Add(at)
	return true
}

func (rep *ScanReport) skip(format string, args ...any) {
	rep.Skipped = append(rep.Skipped, fmt.Sprintf(format, args...))
}

// chainKey names a chain.
type chainKey struct{ origin, slot int }

// CompareHeads compares the heads of chains: where two journals stand at the same number, they must have the same chain.
func (r *Scanner) CompareHeads(ctx context.Context, rep *ScanReport) map[string]map[chainKey]HeadAnswer {
	heads := map[string]map[chainKey]HeadAnswer{}
	for _, region := range r.Regions {
		var raw []byte
		err := r.Get(ctx, rep, region, "/v1/drift/heads", &raw)
		if err == nil && len(raw)%messages.HeadBytes != 0 {
			err = fmt.Errorf("%d bytes are no heads", len(raw))
		}
		if err != nil {
			rep.skip("region %s: %v", region, err)
			continue
		}
		heads[region] = map[chainKey]HeadAnswer{}
		for _, h := range messages.DecodeHeads(raw) {
			heads[region][chainKey{h.Origin, h.Slot}] = h
		}
	}
	for region, have := range heads {
		for origin, own := range heads {
			if origin == region {
				continue
			}
			for key, theirs := range own {
				if r.RegionName(key.origin) == origin {
					rep.chain(region, origin, key, have[key], theirs)
				}
			}
		}
	}
	return heads
}

// chain compares a region's head of a chain with its origin's.
func (rep *ScanReport) chain(region, origin string, key chainKey, here, there HeadAnswer) {
	if here.Seq != there.Seq {
		rep.ChainsMoving++ // the heads of different events tell nothing
		return
	}
	rep.Chains++
	if here.Chain != there.Chain {
		rep.Findings = append(rep.Findings, Finding{Class: ChainsDiffer, Region: region, Slot: key.slot, Facts: "the chain of " + origin,
			Text:        fmt.Sprintf("the chain of %s in slot %d has another event %d in %s than at its origin", origin, key.slot, here.Seq, region),
			Differences: []rowdiff.Difference{rowdiff.Of(fmt.Sprintf("chain hash at event %d", here.Seq), fmt.Sprintf("%x", here.Chain), fmt.Sprintf("%x", there.Chain))}})
	}
}

// CompareJournals compares the journals: sums by slot, then the slot's fingerprints, then the record.
func (r *Scanner) CompareJournals(ctx context.Context, rep *ScanReport, heads map[string]map[chainKey]HeadAnswer, from, to int64) error {
	if oldest := time.Now().Add(-r.JournalsReach).UnixMilli(); r.JournalsReach > 0 && from < oldest {
		rep.Partial = append(rep.Partial, fmt.Sprintf("the journals' records older than %v, because of --keep-finished", r.JournalsReach))
		if from = oldest; from >= to {
			return nil
		}
	}
	sums := map[string][]byte{}
	var have []string
	for _, region := range r.Regions {
		var raw []byte
		if err := r.Get(ctx, rep, region, fmt.Sprintf("/v1/drift/sums?from=%d&to=%d", from, to), &raw); err != nil || len(raw) != slot.Count*journal.SumBytes {
			rep.skip("journal of %s: %v", region, err)
			continue
		}
		sums[region], have = raw, append(have, region)
	}
	if len(have) < 2 {
		return nil
	}
	first := have[0]
	for n := range slot.Count {
		rep.Slots++
		mine := sums[first][n*journal.SumBytes : (n+1)*journal.SumBytes]
		rep.Transactions += journal.SumOf(mine).Count
		for _, region := range have[1:] {
			if !bytes.Equal(mine, sums[region][n*journal.SumBytes:(n+1)*journal.SumBytes]) {
				if err := r.drill(ctx, rep, heads, first, region, n, from, to); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// drill finds the records of a slot that differ between two regions.
func (r *Scanner) drill(ctx context.Context, rep *ScanReport, heads map[string]map[chainKey]HeadAnswer, a, b string, n int, from, to int64) error {
	prints := map[string]map[string]string{}
	for _, region := range []string{a, b} {
		m := map[string]string{}
		if err := r.Get(ctx, rep, region, fmt.Sprintf("/v1/drift/prints?slot=%d&from=%d&to=%d", n, from, to), &m); err != nil {
			return fmt.Errorf("fingerprints of slot %d in %s: %w", n, region, err)
		}
		prints[region] = m
	}
	var gids []string
	for gid, p := range prints[a] {
		if prints[b][gid] != p {
			gids = append(gids, gid)
		}
	}
	for gid := range prints[b] {
		if _, ok := prints[a][gid]; !ok {
			gids = append(gids, gid)
		}
	}
	slices.Sort(gids)
	return r.overlap(rep, len(gids), func(rep *ScanReport, i int) error {
		f, err := r.differ(ctx, rep, heads, a, b, gids[i])
		if err == nil && f != nil {
			rep.Findings = append(rep.Findings, *f)
		}
		return err
	})
}

// differ judges one record that two regions have differently.
func (r *Scanner) differ(ctx context.Context, rep *ScanReport, heads map[string]map[chainKey]HeadAnswer, a, b, gid string) (*Finding, error) {
	var rows [2]RowAnswer
	for i, region := range []string{a, b} {
		if err := r.Get(ctx, rep, region, "/v1/drift/row?gid="+url.QueryEscape(gid), &rows[i]); err != nil {
			return nil, fmt.Errorf("record of %q in %s: %w", gid, region, err)
		}
	}
	if rows[0].Trimmed || rows[1].Trimmed {
		return nil, nil // one has let it go before the other: there is nothing to compare, and nothing to put back
	}
	for i, region := range []string{a, b} {
		other := rows[1-i]
		missing := rows[i].Row == nil || rows[i].Row.Finish.Seq == 0
		if !missing || other.Row == nil || other.Row.Finish.Seq == 0 {
			continue
		}
		origin := slot.Epoch(other.Row.FinishEpoch).Region()
		h := heads[region][chainKey{origin, other.Row.Slot}]
		switch {
		case r.RegionName(origin) == region:
			// No region lags behind itself: what another has it had before. It is asked again, for it may have been asked first.
			again, err := r.Row(ctx, rep, region, gid)
			if err != nil {
				return nil, fmt.Errorf("record of %q in %s: %w", gid, region, err)
			}
			if again.Row != nil && again.Row.Finish.Seq > 0 {
				rep.open(again.Row.FinishedAt)
				return nil, nil
			}
		case h.Seq < other.Row.Finish.Seq && !arrived():
			return r.onItsWay(rep, region, origin, other.Row, h.Seq), nil
		}
		f := &Finding{Class: EventMissing, Region: region, Gid: gid, Slot: other.Row.Slot, Scan: findings.ScanNotes{At: other.Row.FinishedAt},
			Text: fmt.Sprintf("%s has passed event %d of %s in slot %d and has no record of it", region, other.Row.Finish.Seq, r.RegionName(origin), other.Row.Slot)}
		findings.SetComparison(f, "journal", nil, journalRecord(other.Row), "region "+[]string{a, b}[1-i])
		if r.RegionName(origin) == region {
			f.Class, f.Text = TxMissing, fmt.Sprintf("%s has finished transaction %s as its event %d of slot %d, which %s has, and has no record of it", region, gid, other.Row.Finish.Seq, other.Row.Slot, []string{a, b}[1-i])
		}
		return f, restoredFrom(f, other, []string{a, b}[1-i])
	}
	if rows[0].Row == nil || rows[1].Row == nil {
		return nil, nil // trimmed meanwhile
	}
	if reflect.DeepEqual(rows[0].Row, rows[1].Row) {
		rep.open(rows[0].Row.FinishedAt) // it has arrived since the fingerprints were taken
		return nil, nil
	}
	f := &Finding{Class: differing(rows[0].Row, rows[1].Row), Gid: gid, Slot: slot.Of(gid), Scan: findings.ScanNotes{At: max(rows[0].Row.FinishedAt, rows[1].Row.FinishedAt)}}
	switch {
	case rows[0].Sound && !rows[1].Sound:
		f.Region, f.Text = b, fmt.Sprintf("%s's record does not continue its chain, %s's does", b, a)
		findings.SetComparison(f, "journal", journalRecord(rows[1].Row), journalRecord(rows[0].Row), "region "+a)
		return f, restoredFrom(f, rows[0], a)
	case rows[1].Sound && !rows[0].Sound:
		f.Region, f.Text = a, fmt.Sprintf("%s's record does not continue its chain, %s's does", a, b)
		findings.SetComparison(f, "journal", journalRecord(rows[0].Row), journalRecord(rows[1].Row), "region "+b)
		return f, restoredFrom(f, rows[1], b)
	}
	f.Region, f.Text = a+" or "+b, fmt.Sprintf("the records in %s and %s differ, and the chain proves neither", a, b)
	findings.SetComparison(f, "journal", journalRecord(rows[0].Row), journalRecord(rows[1].Row), "region "+b)
	return f, nil
}

// onItsWay counts an event that a region does not have yet; one that was finished long ago is a finding of its slot (D19).
func (r *Scanner) onItsWay(rep *ScanReport, region string, origin int, row *engine.Row, has uint64) *Finding {
	if !r.stale(rep, row.FinishedAt) {
		return nil
	}
	f := &Finding{Class: Stale, Region: region, Slot: row.Slot,
		Text: fmt.Sprintf("%s has finished event %d of slot %d at %d, and %s still stands at event %d", r.RegionName(origin), row.Finish.Seq, row.Slot, row.FinishedAt, region, has)}
	findings.SetDifferences(f, rowdiff.Of("last event of "+r.RegionName(origin), has, fmt.Sprint("at least ", row.Finish.Seq)))
	findings.Propose(f, "resume the slot if it is stopped", findings.Resume{Origin: r.RegionName(origin), Slot: row.Slot, Gid: string(row.Gid)})
	return f
}

// differing names how two records of a transaction differ.
func differing(a, b *engine.Row) Class {
	switch {
	case a.Phase != b.Phase:
		return StatusFlipped
	case a.Decision.Seq != b.Decision.Seq, a.Finish.Seq != b.Finish.Seq, a.DecisionEpoch != b.DecisionEpoch, a.FinishEpoch != b.FinishEpoch:
		return Overwritten
	}
	return RecordAltered
}

// restoredFrom makes the sound record the finding's repair; one that is not sound is no authority.
func restoredFrom(f *Finding, row RowAnswer, region string) error {
	if !row.Sound {
		return nil
	}
	raw, err := json.Marshal(row.Row)
	f.Evidence, f.Repair = raw, "restore the record from "+region+", whose chain proves it"
	return err
}

// unread says which of a region's participants cannot be asked.
func (r *Scanner) unread(rep *ScanReport, region string) {
	for _, p := range r.Table.Databases() {
		why := ""
		switch e := p.Endpoints[region]; {
		case e == "":
		case slices.Contains(r.Excluded, p.Name):
			rep.NotePartial("participant %s: excluded by the operator", p.Name)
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
			rep.notRead("participant %s in %s: %s", p.Name, region, why)
		}
	}
}

func (rep *ScanReport) notRead(format string, args ...any) {
	if s := fmt.Sprintf(format, args...); !slices.Contains(rep.Unread, s) {
		rep.Unread = append(rep.Unread, s)
	}
}
