package compare

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// asked is a branch that is looked up at a participant.
type asked struct {
	tx   *messages.Finished
	b    *messages.FinishedBranch
	rest string // of the branch's URL, behind the participant's base
}

// CompareBranches compares a region's decisions with what its participants have: barrier rows, books, and the books in themselves.
func (r *Scanner) CompareBranches(ctx context.Context, rep *Report, region string, from, to int64, how Pass) {
	parts := r.Inspectable(region)
	seen, begin, horizon := gidSet{}, from, to
	rep.branches = nil
	for from < to {
		rep.Pace(ctx)
		var page messages.FinishedAnswer
		if err := r.Get(ctx, rep, region, fmt.Sprintf("/v1/drift/finished?from=%d&to=%d&list=%t", from, to, len(parts) > 0), &page); err != nil {
			rep.Skip("decisions of %s: %v", region, err)
			return
		}
		r.unreadableRows(ctx, rep, region, page.Unreadable)
		if len(parts) > 0 && !last(&page) {
			r.decisions(ctx, rep, region, parts, page.List, seen)
		}
		if page.Next == 0 {
			break
		}
		from = page.Next
	}
	rep.setBack()
	listed := r.Compared[region].with(seen, how)
	for name, endpoint := range r.Participants(region) {
		if !r.answers(ctx, rep, region, name, endpoint) {
			continue
		}
		if how == onDemand { // a watch checks whole books beside its windows
			if err := r.check(ctx, rep, region, name, endpoint); err != nil {
				rep.Skip("books of %s in %s: %v", name, region, err)
			}
		}
		if how.first() { // it is of no window
			if err := r.holds(ctx, rep, region, name, endpoint, openHolds, horizon, nil); err != nil {
				rep.Skip("open holds of %s in %s: %v", name, region, err)
			}
		}
		if err := r.holds(ctx, rep, region, name, endpoint, begin, horizon, listed); err != nil {
			rep.Skip("what %s has posted in %s: %v", name, region, err)
		}
	}
}

// decisions compares one page of a region's decisions with its participants; seen has those that were, and the postingKey of each branch.
func (r *Scanner) decisions(ctx context.Context, rep *Report, region string, parts map[string]string, list []messages.Finished, seen gidSet) {
	damaged, err := r.passDamaged(ctx, rep, region, list)
	if err != nil { // Those transactions then count as in flight.
		rep.NotePartial("unapplied transactions in %s: %v", region, err)
	}
	by := map[string][]asked{}
	for i := range list {
		tx := &list[i]
		if seen.has(tx.Gid) {
			continue
		}
		seen.add(tx.Gid)
		if tx.SlowSince > 0 {
			rep.slow.Join(messages.Span{From: tx.SlowSince, To: tx.At + 1})
		}
		pending := !tx.Applied && !arrived()
		if pending {
			r.notApplied(rep, region, tx)
		}
		for k := range tx.Branches {
			b := &tx.Branches[k]
			if p, rest := r.Table.SplitDatabase(b.URL, b.Account, b.Payload, tx.Slot); p != nil && parts[p.Name] != "" {
				isDamaged := len(damaged) > 0 && damaged[r.accountOf(tx, b)]
				if seen.add(postingKey(p.Name, tx.Gid, b.ID)); !pending && !isDamaged {
					by[p.Name] = append(by[p.Name], asked{tx, b, rest})
				}
			}
		}
	}
	atOnce := messages.InspectAtOnce
	if r.Concurrent {
		atOnce *= requestsAtOnce
	}
	for name, endpoint := range parts {
		for part := range slices.Chunk(by[name], atOnce) {
			rep.Pace(ctx)
			if err := r.inspect(ctx, rep, region, name, endpoint, part); err != nil {
				rep.Skip("participant %s in %s: %v", name, region, err)
				break
			}
		}
	}
}

// notApplied counts an effect that this region's copies lack; where it was decided long ago, its slot is an alarm (D19). The
// applier goes on by itself when what keeps it is gone.
func (r *Scanner) notApplied(rep *Report, region string, tx *messages.Finished) {
	if !r.stale(rep, tx.At) {
		return
	}
	f := findings.Finding{Class: findings.Stale, Region: region, Gid: tx.Gid, Slot: tx.Slot,
		Text: fmt.Sprintf("%s has finished transaction %s as event %d at %d, and it is not applied to the accounts of %s", r.RegionName(tx.Origin), tx.Gid, tx.Seq, tx.At, region)}
	findings.SetDifferences(&f, rowdiff.Of("applied", false, true))
	findings.Propose(&f, "", findings.Unapplied{At: tx.At})
	rep.Findings = append(rep.Findings, f)
}

func (r *Scanner) inspect(ctx context.Context, rep *Report, region, name, endpoint string, part []asked) error {
	got, effects := make([]protocol.Inspected, len(part)), make([]messages.Effects, len(part))
	questions := slices.Collect(slices.Chunk(part, messages.InspectAtOnce))
	err := r.overlap(rep, len(questions), func(rep *Report, i int) error {
		found, wanted, err := r.facts(ctx, rep, endpoint, questions[i])
		copy(got[i*messages.InspectAtOnce:], found)
		copy(effects[i*messages.InspectAtOnce:], wanted)
		return err
	})
	if err != nil {
		return err
	}
	for i := range part {
		rep.Branches++
		rep.unreadablePayload(messages.Place{Region: region, Participant: name}, &part[i], &effects[i])
		f, err := r.judgeWithPeers(ctx, rep, messages.Place{Region: region, Participant: name}, &part[i], &got[i], &effects[i])
		if err != nil {
			return err
		}
		if f != nil {
			stands, err := r.byRecord(ctx, rep, region, f)
			if err != nil {
				return err
			}
			if !stands {
				rep.open(part[i].tx.At)
				continue
			}
			f.Scan.At = part[i].tx.At
			rep.Findings = append(rep.Findings, *f)
		} else if lost, err := r.lostSlot(ctx, rep, region, name, &part[i], &got[i]); err != nil {
			return err
		} else if lost != nil {
			rep.Findings = append(rep.Findings, *lost)
		}
		rep.seen(name, &part[i], &got[i], f != nil)
	}
	return nil
}

// facts asks a participant what it has of branches, and what their payloads do.
func (r *Scanner) facts(ctx context.Context, rep *Report, endpoint string, part []asked) ([]protocol.Inspected, []messages.Effects, error) {
	question := make([]messages.BranchKey, len(part))
	for i, a := range part {
		question[i] = messages.BranchKey{Gid: a.tx.Gid, Branch: a.b.ID}
	}
	body, err := json.Marshal(question)
	if err != nil {
		return nil, nil, err
	}
	raw, _, err := r.Call(ctx, rep, http.MethodPost, endpoint+protocol.Inspect, body, nil)
	if err != nil {
		return nil, nil, err
	}
	var got []protocol.Inspected
	if err := json.Unmarshal(raw, &got); err != nil || len(got) != len(part) {
		return nil, nil, fmt.Errorf("%d answers to %d questions (%v)", len(got), len(part), err)
	}
	if slices.ContainsFunc(got, func(in protocol.Inspected) bool { return in.State() == protocol.Unreadable }) {
		return nil, nil, fmt.Errorf("%s describes the ledger in an unknown form", protocol.Inspect)
	}
	want, err := r.effects(ctx, rep, endpoint, part)
	return got, want, err
}

// byRecord says whether a finding of a branch stands by the region's own record of its transaction, and takes back a call that no chain
// speaks for.
func (r *Scanner) byRecord(ctx context.Context, rep *Report, region string, f *findings.Finding) (bool, error) {
	if rep.awaitsSettlement(region, f.Gid) {
		return false, nil
	}
	altered, proven, err := r.altered(ctx, rep, region, f.Gid)
	if err == nil && !altered && !proven {
		findings.MarkUnproven(f)
	}
	return !altered, err
}

// altered says whether it is the region's own record of a transaction that is wrong: it does not continue its chain, and
// another region has another one that does. Such a record is no authority over books (tier 2 names and restores it; the books
// are looked at against what it says then). A record that nobody contradicts stays what it is; proven says whether it is more than that:
// sound, or trimmed. Where a region does not answer, nobody knows.
func (r *Scanner) altered(ctx context.Context, rep *Report, region, gid string) (altered, proven bool, err error) {
	path := "/v1/drift/row?gid=" + url.QueryEscape(gid)
	var own messages.RowAnswer
	if err := r.Get(ctx, rep, region, path, &own); err != nil {
		return false, false, fmt.Errorf("the record of %q in %s: %w", gid, region, err)
	}
	if own.Row == nil || own.Sound || own.Trimmed {
		return false, own.Sound || own.Trimmed, nil
	}
	for _, other := range r.Regions {
		var theirs messages.RowAnswer
		if other == region {
			continue
		}
		if e := r.Get(ctx, rep, other, path, &theirs); e != nil {
			err = errors.Join(err, fmt.Errorf("the record of %q in %s: %w", gid, other, e))
		} else if theirs.Row != nil && theirs.Sound && !reflect.DeepEqual(own.Row, theirs.Row) {
			return true, false, nil
		}
	}
	return false, false, err
}

// effectsBytes bounds one question for payloads: participants read 1 MiB at once.
const effectsBytes = 900 << 10

// effects asks what the payloads do to accounts; a participant that has no such question says nothing of any. What is too much for one
// question is asked in halves; a payload that is refused by itself is told of, for its branch is not compared with it.
func (r *Scanner) effects(ctx context.Context, rep *Report, endpoint string, part []asked) ([]messages.Effects, error) {
	type call struct {
		Path    string `json:"path"`
		Payload []byte `json:"payload"`
	}
	question := make([]call, len(part))
	for i, a := range part {
		question[i] = call{a.rest, a.b.Payload}
	}
	body, err := json.Marshal(question)
	if err != nil {
		return nil, err
	}
	halves := func() ([]messages.Effects, error) {
		first, err := r.effects(ctx, rep, endpoint, part[:len(part)/2])
		if err != nil {
			return nil, err
		}
		rest, err := r.effects(ctx, rep, endpoint, part[len(part)/2:])
		return append(first, rest...), err
	}
	if len(body) > effectsBytes && len(part) > 1 {
		return halves()
	}
	raw, status, err := r.Call(ctx, rep, http.MethodPost, endpoint+protocol.Effects, body, nil)
	switch {
	case status == http.StatusNotFound:
		return make([]messages.Effects, len(part)), nil
	case status == http.StatusBadRequest && len(part) > 1:
		return halves()
	case status == http.StatusBadRequest:
		rep.NotRead("payload of branch %s of %s, %d bytes: %s does not say what it does", part[0].b.ID, part[0].tx.Gid, len(part[0].b.Payload), endpoint)
		return []messages.Effects{{Error: "the participant rejects the request"}}, nil
	case err != nil:
		return nil, err
	}
	var got []messages.Effects
	if err := json.Unmarshal(raw, &got); err != nil || len(got) != len(part) {
		return nil, fmt.Errorf("%d answers to %d payloads (%v)", len(got), len(part), err)
	}
	return got, nil
}

// unreadablePayload reports a committed branch whose amounts cannot be compared. One finding stands for all of a database,
// because a new version of a participant may reject every older payload.
func (rep *Report) unreadablePayload(at messages.Place, a *asked, want *messages.Effects) {
	if want.Error == "" || !a.tx.Commit || len(a.b.Payload) == 0 {
		return
	}
	f := findings.Finding{Class: findings.NotCompared, Region: at.Region, Participant: at.Participant, Facts: "the participant cannot read some payloads",
		Text: fmt.Sprintf("%s in %s cannot read the payloads of some committed branches, such as %s of %s, so their amounts are not compared",
			at.Participant, at.Region, a.b.ID, a.tx.Gid)}
	findings.SetDifferences(&f, rowdiff.Of("payload", want.Error, "one that the participant reads"))
	rep.Findings = append(rep.Findings, f)
}

// gidSet is a set of gids. It keeps only their hashes, because a scan's window can have millions.
type gidSet map[[16]byte]bool

func gidKey(gid string) [16]byte {
	sum := sha256.Sum256([]byte(gid))
	return [16]byte(sum[:16])
}

func (s gidSet) add(gid string) { s[gidKey(gid)] = true }

func (s gidSet) has(gid string) bool { return s[gidKey(gid)] }

// gidSets is the union of some sets.
type gidSets []gidSet

func (all gidSets) has(gid string) bool {
	key := gidKey(gid)
	return slices.ContainsFunc(all, func(s gidSet) bool { return s[key] })
}

// RecentGids has the gids of a watch's last windows. A replica posts a transaction after it has finished, often in the next window.
type RecentGids struct{ windows gidSets }

// with returns the gids of a scan and of the last windows. It keeps those of a new window. r may be nil.
func (r *RecentGids) with(seen gidSet, how Pass) gidSets {
	const kept = 2
	if r == nil || how != QuickPass {
		return gidSets{seen}
	}
	r.windows = append(r.windows[max(0, len(r.windows)-kept):], seen)
	return r.windows
}
