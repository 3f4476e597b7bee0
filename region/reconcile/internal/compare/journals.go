package compare

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// chainKey names a chain.
type chainKey struct{ origin, slot int }

// CompareHeads compares the heads of chains: where two journals stand at the same number, they must have the same chain.
func (r *Scanner) CompareHeads(ctx context.Context, rep *Report) map[string]map[chainKey]messages.HeadAnswer {
	heads := map[string]map[chainKey]messages.HeadAnswer{}
	for _, region := range r.Regions {
		var raw []byte
		err := r.Get(ctx, rep, region, "/v1/drift/heads", &raw)
		if err == nil && len(raw)%messages.HeadBytes != 0 {
			err = fmt.Errorf("%d bytes are no heads", len(raw))
		}
		if err != nil {
			rep.Skip("region %s: %v", region, err)
			continue
		}
		heads[region] = map[chainKey]messages.HeadAnswer{}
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
func (rep *Report) chain(region, origin string, key chainKey, here, there messages.HeadAnswer) {
	if here.Seq != there.Seq {
		rep.ChainsMoving++ // the heads of different events tell nothing
		return
	}
	rep.Chains++
	if here.Chain != there.Chain {
		rep.Findings = append(rep.Findings, findings.Finding{Class: findings.ChainsDiffer, Region: region, Slot: key.slot, Facts: "the chain of " + origin,
			Text:        fmt.Sprintf("the chain of %s in slot %d has another event %d in %s than at its origin", origin, key.slot, here.Seq, region),
			Differences: []rowdiff.Difference{rowdiff.Of(fmt.Sprintf("chain hash at event %d", here.Seq), fmt.Sprintf("%x", here.Chain), fmt.Sprintf("%x", there.Chain))}})
	}
}

// CompareJournals compares the journals: sums by slot, then the slot's fingerprints, then the record.
func (r *Scanner) CompareJournals(ctx context.Context, rep *Report, heads map[string]map[chainKey]messages.HeadAnswer, from, to int64) error {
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
			rep.Skip("journal of %s: %v", region, err)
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
func (r *Scanner) drill(ctx context.Context, rep *Report, heads map[string]map[chainKey]messages.HeadAnswer, a, b string, n int, from, to int64) error {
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
	return r.overlap(rep, len(gids), func(rep *Report, i int) error {
		f, err := r.differ(ctx, rep, heads, a, b, gids[i])
		if err == nil && f != nil {
			rep.Findings = append(rep.Findings, *f)
		}
		return err
	})
}

// differ judges one record that two regions have differently.
func (r *Scanner) differ(ctx context.Context, rep *Report, heads map[string]map[chainKey]messages.HeadAnswer, a, b, gid string) (*findings.Finding, error) {
	var rows [2]messages.RowAnswer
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
		case heads[region] == nil: // Without its heads, a lost record looks like a late one. A later scan tells them apart.
			rep.open(other.Row.FinishedAt)
			return nil, nil
		case h.Seq < other.Row.Finish.Seq && !arrived():
			return r.onItsWay(rep, region, origin, other.Row, h.Seq), nil
		}
		f := &findings.Finding{Class: findings.EventMissing, Region: region, Gid: gid, Slot: other.Row.Slot, Scan: findings.ScanNotes{At: other.Row.FinishedAt},
			Text: fmt.Sprintf("%s has passed event %d of %s in slot %d and has no record of it", region, other.Row.Finish.Seq, r.RegionName(origin), other.Row.Slot)}
		findings.SetComparison(f, "journal", nil, journalRecord(other.Row), "region "+[]string{a, b}[1-i])
		if r.RegionName(origin) == region {
			f.Class, f.Text = findings.TxMissing, fmt.Sprintf("%s has finished transaction %s as its event %d of slot %d, which %s has, and has no record of it", region, gid, other.Row.Finish.Seq, other.Row.Slot, []string{a, b}[1-i])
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
	f := &findings.Finding{Class: differing(rows[0].Row, rows[1].Row), Gid: gid, Slot: slot.Of(gid), Scan: findings.ScanNotes{At: max(rows[0].Row.FinishedAt, rows[1].Row.FinishedAt)}}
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
func (r *Scanner) onItsWay(rep *Report, region string, origin int, row *engine.Row, has uint64) *findings.Finding {
	if !r.stale(rep, row.FinishedAt) {
		return nil
	}
	f := &findings.Finding{Class: findings.Stale, Region: region, Slot: row.Slot,
		Text: fmt.Sprintf("%s has finished event %d of slot %d at %d, and %s still stands at event %d", r.RegionName(origin), row.Finish.Seq, row.Slot, row.FinishedAt, region, has)}
	findings.SetDifferences(f, rowdiff.Of("last event of "+r.RegionName(origin), has, fmt.Sprint("at least ", row.Finish.Seq)))
	findings.Propose(f, "resume the slot if it is stopped", findings.Resume{Origin: r.RegionName(origin), Slot: row.Slot, Gid: string(row.Gid)})
	return f
}

// differing names how two records of a transaction differ.
func differing(a, b *engine.Row) findings.Class {
	switch {
	case a.Phase != b.Phase:
		return findings.StatusFlipped
	case a.Decision.Seq != b.Decision.Seq, a.Finish.Seq != b.Finish.Seq, a.DecisionEpoch != b.DecisionEpoch, a.FinishEpoch != b.FinishEpoch:
		return findings.Overwritten
	}
	return findings.RecordAltered
}

// restoredFrom makes the sound record the finding's repair; one that is not sound is no authority.
func restoredFrom(f *findings.Finding, row messages.RowAnswer, region string) error {
	if !row.Sound {
		return nil
	}
	raw, err := json.Marshal(row.Row)
	f.Evidence, f.Repair = raw, "restore the record from "+region+", whose chain proves it"
	return err
}

// journalRecord leaves out a row's bodies. It returns nil for a missing row.
func journalRecord(row *engine.Row) any {
	if row == nil {
		return nil
	}
	digest := func(v any) string { return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, v))) }
	return map[string]any{
		"slot": row.Slot, "mode": row.Mode, "phase": row.Phase.String(), "begun_at": row.BegunAt, "decided_at": row.DecidedAt, "finished_at": row.FinishedAt,
		"decision_event": row.Decision.Seq, "decision_epoch": row.DecisionEpoch, "decision_chain_checksum": digest(row.Decision),
		"finish_event": row.Finish.Seq, "finish_epoch": row.FinishEpoch, "finish_chain_checksum": digest(row.Finish),
		"closed_checksum": digest(row.Closed), "progress_checksum": digest(row.Progress),
	}
}

// CompareOutboxes compares each region's outbox with its topic.
func (r *Scanner) CompareOutboxes(ctx context.Context, rep *Report, from, to int64) {
	for _, region := range r.Regions {
		rep.Pace(ctx)
		var a messages.OutboxAnswer
		if err := r.Get(ctx, rep, region, fmt.Sprintf("/v1/drift/outbox?from=%d&to=%d", from, to), &a); err != nil {
			rep.Skip("outbox of %s: %v", region, err)
			continue
		}
		if a.Unread != "" {
			rep.NotePartial("the Kafka topic of %s: %s", region, a.Unread)
		}
		rep.Published += a.Checked
		for _, u := range a.Unsent {
			f := findings.Finding{Class: findings.Unpublished, Region: region, Slot: u.Slot,
				Text: fmt.Sprintf("%s has noted its events of slot %d up to %d as published, and its topic lacks %d of them, %d (of transaction %s) to %d: who has not read them yet must ask its journal",
					region, u.Slot, u.Noted, len(u.Seqs), u.Seqs[0], u.Gid, u.Seqs[len(u.Seqs)-1])}
			findings.SetDifferences(&f, rowdiff.Lost(fmt.Sprintf("event %d in the topic", u.Seqs[0])))
			findings.Propose(&f, "publish them again from the journal", u)
			rep.Findings = append(rep.Findings, f)
		}
	}
}

// unreadableRows reports a region's rows that cannot be decoded. Equal damage in all regions leaves their fingerprints equal.
func (r *Scanner) unreadableRows(ctx context.Context, rep *Report, region string, rows []messages.UnreadableRow) {
	if len(rows) == 0 {
		return
	}
	reported := map[string]bool{}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.Participant == "" && slices.Contains(strings.Split(f.Region, " or "), region) {
			reported[f.Gid] = true
		}
	}
	for _, row := range rows {
		if reported[row.Gid] {
			continue
		}
		f := findings.Finding{Class: findings.RecordAltered, Region: region, Gid: row.Gid, Slot: slot.Of(row.Gid), Scan: findings.ScanNotes{At: row.At},
			Text: fmt.Sprintf("the journal of %s has a row that cannot be decoded, so its branches are not compared: %s", region, row.Cause)}
		findings.SetDifferences(&f, rowdiff.Of("journal row", "unreadable", "a record"))
		if err := r.proposeIntactCopy(ctx, rep, &f); err != nil {
			rep.Skip("%v", err)
		}
		rep.Findings = append(rep.Findings, f)
	}
}

// proposeIntactCopy gives the finding of an unreadable row a repair, if another region's chain proves its copy.
func (r *Scanner) proposeIntactCopy(ctx context.Context, rep *Report, f *findings.Finding) error {
	for _, region := range r.Regions {
		if region == f.Region {
			continue
		}
		row, err := r.Row(ctx, rep, region, f.Gid)
		if err != nil {
			return fmt.Errorf("record of %q in %s: %w", f.Gid, region, err)
		}
		if row.Row != nil && row.Row.Finish.Seq > 0 && row.Sound {
			return restoredFrom(f, row, region)
		}
	}
	return nil
}

// This section finds a journal that reports an abort although a settlement has committed the transaction.
// A settlement is in no hash chain, so a journal that is rebuilt from other regions' events lacks it.

// settlements compares all settlements of the regions that have answered, whatever the scan's window. There are few.
func (r *Scanner) settlements(ctx context.Context, rep *Report, answered []string) {
	if len(answered) < 2 {
		return
	}
	has, sources := map[string]map[string]bool{}, map[string]string{}
	for _, region := range answered {
		var answer messages.FinishedAnswer
		if err := r.Get(ctx, rep, region, "/v1/drift/finished?from=0&to=0&settled=true", &answer); err != nil {
			rep.Skip("settlements of %s: %v", region, err)
		} else if answer.Settled != nil {
			has[region] = map[string]bool{}
		}
		for _, gid := range answer.Settled {
			has[region][gid], sources[gid] = true, region
		}
	}
	for _, gid := range slices.Sorted(maps.Keys(sources)) {
		for _, region := range answered {
			if has[region] == nil || has[region][gid] {
				continue
			}
			if err := r.lacksSettlement(ctx, rep, region, sources[gid], gid); err != nil {
				rep.Skip("the settlement of %q: %v", gid, err)
			}
		}
	}
}

func (r *Scanner) lacksSettlement(ctx context.Context, rep *Report, region, source, gid string) error {
	var here, there messages.RowAnswer
	path := "/v1/drift/row?gid=" + url.QueryEscape(gid)
	if err := r.Get(ctx, rep, region, path, &here); err != nil || here.Row == nil || here.Row.Phase != txn.PhaseAborted || here.Settlement != nil {
		return err
	}
	if err := r.Get(ctx, rep, source, path, &there); err != nil || there.Settlement == nil {
		return err
	}
	f := findings.Finding{Class: findings.SettlementMissing, Region: region, Gid: gid, Slot: slot.Of(gid), Facts: "the settlement is missing",
		Text: fmt.Sprintf("%s reports %s as aborted, but by the journal of %s a settlement has committed it", region, gid, source)}
	findings.SetDifferences(&f, rowdiff.Of("outcome", txn.PhaseAborted.String(), txn.PhaseCommitted.String()))
	findings.Propose(&f, "copy the settlement from "+source+", if all its branches are posted", findings.Settlement{Committed: *there.Settlement})
	rep.Findings = append(rep.Findings, f)
	return nil
}

// awaitsSettlement reports whether this scan has found that a region's record of a transaction has the wrong outcome.
func (rep *Report) awaitsSettlement(region, gid string) bool {
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.Class == findings.SettlementMissing && f.Region == region && f.Gid == gid {
			return true
		}
	}
	return false
}
