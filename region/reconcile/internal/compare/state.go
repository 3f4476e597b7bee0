package compare

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file compares the state that a region relies on after a takeover, whenever it was written.

// audit is a participant's answer to GET /lockstep/audit.
type audit struct {
	Invariants            bool
	HistoryTables         bool `json:"history_tables"`
	Fences                []fenceRow
	Malformed, Unassigned []messages.BranchKey
	DamagedReleases       []struct{ Slot, Epoch int64 } `json:"damaged_releases"`
	MalformedFields       [][]rowdiff.Difference        `json:"malformed_fields"`
	Faults                []rowdiff.Fault
	// LostReleases has, by slot, the epoch of a release that was made there and is no longer stored.
	LostReleases map[int]slot.Epoch `json:"lost_releases"`
	HistoryRows  int64              `json:"history_rows"`
	Untracked    []struct{ Gid, Branch, Account string }
	Blocks       []struct{ Account, Gid, Cause string }
	Ledger       struct {
		Accounts map[string]*ledgerAccount
		Damaged  []damagedTransfer
		Other    map[string]string
	}
}

// stateScan is one comparison of a participant across regions.
type stateScan struct {
	*Scanner
	rep  *Report
	name string
	// since is when the comparison with the journal begins, in Unix milliseconds.
	since  int64
	audits map[string]*audit
	// reported has the accounts and transfers of the report's earlier findings, by region and under "".
	reported map[[2]string]bool

	found []findings.Finding
	// explained has the faults that are not reported because another finding covers them. A stored finding about one must stay open.
	explained []findings.Finding
	// undecided has the accounts that could not be judged. The value is the reason, or "" if other findings explain it.
	undecided map[string]string
}

// watchedWindow is how far back a watch leaves postings to its comparison with the journal.
const watchedWindow = time.Hour

// compareStates compares the accounts and the state of every participant.
func (r *Scanner) compareStates(ctx context.Context, rep *Report, since int64) {
	for _, p := range r.Table.Databases() {
		r.compareAccounts(ctx, rep, p.Name, since)
		r.compareState(ctx, rep, p.Name, r.Regions, since)
	}
}

// compareState reports a participant's drift in some regions. Regions are read at different times, so it reports only
// what two scans both find.
func (r *Scanner) compareState(ctx context.Context, rep *Report, name string, regions []string, since int64) {
	first, err := r.scanState(ctx, rep, name, regions, since)
	second := first
	if err == nil && (len(first.found) > 0 || len(first.waiting(first)) > 0) {
		wait := cmp.Or(r.Moving, time.Second)
		rep.waited += wait
		if err = remote.Sleep(ctx, wait); err == nil {
			err = first.awaitRepairs(ctx, regions, wait)
		}
		if err == nil {
			second, err = r.scanState(ctx, rep, name, regions, since)
		}
	}
	if err != nil {
		rep.Skip("state of %s: %v", name, err)
		for _, region := range regions {
			delete(r.looked.faulty, messages.Place{Region: region, Participant: name})
		}
		return
	}
	if waiting := second.waiting(first); len(waiting) > 0 {
		rep.Skip("%d accounts of %s, such as %s: %s", len(waiting), name, waiting[0], second.undecided[waiting[0]])
	}
	keepOpen := func(region, subject string) {
		if faulty := r.looked.faulty[messages.Place{Region: region, Participant: name}]; faulty != nil {
			faulty[subject] = true
		}
	}
	for id := range second.undecided {
		for _, region := range regions {
			keepOpen(region, id)
		}
	}
	for _, f := range second.explained {
		keepOpen(f.Region, subjectOf(&f))
	}
	seen := map[string]string{}
	for _, f := range first.found {
		seen[f.ID] = findings.FactsOf(&f)
	}
	var confirmed []findings.Finding
	for _, f := range second.found {
		if keepOpen(f.Region, subjectOf(&f)); seen[f.ID] == findings.FactsOf(&f) {
			confirmed = append(confirmed, f)
		}
	}
	// An account's definition must be repaired before its counters, which have the same finding id. The first one is kept.
	rep.Findings = append(confirmed, rep.Findings...)
	second.invariants(ctx, regions)
}

// subjectOf is the key of a finding in looked.faulty.
func subjectOf(f *findings.Finding) string {
	return cmp.Or(f.Account, fmt.Sprint("\x00", f.Slot, f.Gid))
}

// waiting lists the accounts that both scans left undecided for a reason that the operator needs to know.
func (s *stateScan) waiting(earlier *stateScan) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.undecided)), func(id string) bool { return s.undecided[id] == "" || earlier.undecided[id] == "" })
}

func (r *Scanner) scanState(ctx context.Context, rep *Report, name string, regions []string, since int64) (*stateScan, error) {
	s := &stateScan{Scanner: r, rep: rep, name: name, since: since, audits: map[string]*audit{}, reported: map[[2]string]bool{}, undecided: map[string]string{}}
	for _, f := range rep.Findings {
		for _, key := range []string{f.Account, f.Gid + ":" + f.Branch} {
			if f.Participant == name && f.Class != findings.Unreplicated { // That one has no repair, and a ledger's transfer can be copied.
				s.reported[[2]string{f.Region, key}], s.reported[[2]string{"", key}] = true, true
			}
		}
	}
	if err := s.readAll(ctx, regions); err != nil {
		return nil, err
	}
	for _, region := range regions {
		if s.audits[region] == nil {
			continue
		}
		for _, compare := range []func(context.Context, string) error{s.noteUnknownHolds, s.fences, s.faults, s.lostReleases, s.barrierRows, s.transfers, s.accounts, s.blocks} {
			if err := compare(ctx, region); err != nil {
				return nil, fmt.Errorf("in %s: %w", region, err)
			}
		}
	}
	for i := range s.found {
		findings.Identify(&s.found[i])
	}
	return s, nil
}

// readAll fetches every region's audit. checked lists the regions whose ledgers this scan has checked.
func (s *stateScan) readAll(ctx context.Context, checked []string) error {
	scans, errs := make([]stateScan, len(s.Regions)), make([]error, len(s.Regions))
	s.PerRegion(s.rep, func(_ *Scanner, rep *Report, region string) {
		i := slices.Index(s.Regions, region)
		scans[i] = stateScan{Scanner: s.Scanner, rep: rep, name: s.name, since: s.since, audits: map[string]*audit{}}
		errs[i] = scans[i].read(ctx, region, slices.Contains(checked, region))
	})
	for i := range scans {
		maps.Copy(s.audits, scans[i].audits)
	}
	return errors.Join(errs...)
}

// read fetches a region's audit. The region's own check reports it if the participant is unreachable.
func (s *stateScan) read(ctx context.Context, region string, checked bool) error {
	endpoint := s.Participants(region)[s.name]
	if endpoint == "" {
		return nil
	}
	if (!checked || s.looked.faulty[messages.Place{Region: region, Participant: s.name}] == nil) && !s.answers(ctx, &Report{}, region, s.name, endpoint) {
		s.rep.NotePartial("participant %s in %s: it does not answer, so other regions were not compared with it", s.name, region)
		return nil
	}
	a := &audit{}
	status, err := s.ask(ctx, region, "", a)
	switch {
	case status == http.StatusNotFound, status == http.StatusBadRequest, status == http.StatusOK && err == nil && a.Fences == nil && a.Ledger.Accounts == nil:
		s.rep.NotePartial("participant %s in %s: it does not serve "+protocol.Audit+", so its fence rows and ledger accounts were not compared with other regions", s.name, region)
	case err != nil:
		return err
	default:
		s.audits[region] = a
		s.rep.historyRows = max(s.rep.historyRows, a.HistoryRows)
	}
	return nil
}

func (s *stateScan) ask(ctx context.Context, region, query string, into any) (int, error) {
	address := fmt.Sprintf("%s"+protocol.Audit+"?since=%d%s", s.Participants(region)[s.name], s.since, query)
	if covers := s.looked.scopes[s.name]; covers.incremental() {
		address += fmt.Sprintf("&changed_since=%d", covers.changedSince)
	}
	raw, status, err := s.Call(ctx, s.rep, http.MethodGet, address, nil, nil)
	if err == nil && (query != "" || bytes.HasPrefix(raw, []byte("{"))) { // Some participants answer every path with 200.
		err = json.Unmarshal(raw, into)
	}
	return status, err
}

// report adds a finding. The pointer is valid until the next call.
func (s *stateScan) report(region, account, format string, args ...any) *findings.Finding {
	s.found = append(s.found, findings.Finding{Class: findings.AmountAltered, Region: region, Participant: s.name, Account: account, Slot: slot.Of(account), Text: fmt.Sprintf(format, args...)})
	return &s.found[len(s.found)-1]
}

// noteUnknownHolds keeps a watch from reporting a hold of an unknown transaction again for its barrier rows or its transfer.
// Every window reports all such holds that are open. A scan on demand has those findings in its own report.
func (s *stateScan) noteUnknownHolds(ctx context.Context, region string) error {
	if !s.rep.Whole {
		return nil
	}
	a := s.audits[region]
	suspects := slices.Concat(a.Unassigned, a.Malformed)
	for _, t := range a.Ledger.Damaged {
		if i := strings.LastIndexByte(t.ID, ':'); i > 0 {
			suspects = append(suspects, messages.BranchKey{Gid: t.ID[:i], Branch: t.ID[i+1:]})
		}
	}
	for part := range slices.Chunk(suspects, messages.InspectAtOnce) {
		var gids []string
		for _, k := range part {
			gids = append(gids, k.Gid)
		}
		known, err := s.Known(ctx, s.rep, gids, "")
		if err != nil {
			return err
		}
		unknown := slices.DeleteFunc(part, func(k messages.BranchKey) bool { return known[k.Gid] != "" })
		found, err := s.InspectAt(ctx, s.rep, messages.Place{Region: region, Participant: s.name}, unknown)
		if err != nil {
			return err
		}
		for i, k := range unknown {
			if found[i].State() == protocol.Pending {
				s.reported[[2]string{region, k.Gid + ":" + k.Branch}] = true
			}
		}
	}
	return nil
}
