package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file compares a participant's accounts across regions, page by page. Each region lists ids in its own order, and every
// listed account is then looked up in all regions. No order is assumed, because the databases may have different collations.

const (
	// rememberedIDs bounds the memory that saves comparing an account again when another region lists it.
	rememberedIDs = 100_000
	// maxAccountFindings bounds one scan's findings of each kind. It is far above ListedMax, because some may be accepted.
	maxAccountFindings = 10_000
)

// accountScan is one comparison of a participant's accounts.
type accountScan struct {
	*Scanner
	rep     *Report
	name    string
	sources []*accountSource
	// incomplete means that a region is missing or has failed. rejected means that one has rejected a request.
	incomplete, rejected bool

	// changedBefore, unless 0, ends a listing of changed accounts. skipsChanges leaves those accounts to the windows.
	changedBefore int64
	skipsChanges  bool

	// recent and older have the accounts that were compared last.
	recent, older map[string]bool
	// covered, unless nil, collects the accounts that were compared with all their entries.
	covered map[string]bool
	faulty  map[string]map[string]bool // by region
	found   map[findings.Kin]int
	// omitted counts the findings beyond maxAccountFindings, and adopting the accounts that a bulk adoption has yet to open.
	omitted, adopting int
	// entries counts the postings that were read, in the region that has most.
	entries int64
	// mixedTypes means that the regions run programs with different state fields.
	mixedTypes bool
	// differing has the replicas whose postings differ from their home's. rereading means that only those are still compared.
	differing map[ReplicaOf]*Difference
	rereading bool
	// shown counts the findings that have both states.
	shown int
}

// listing is the progress of a walk over a participant's ids.
type listing struct {
	// Cursors has the next page of each region that has one.
	Cursors map[string]string `json:"cursors,omitempty"`
	// Listed and Total are the counts of the largest region.
	Listed int `json:"listed"`
	Total  int `json:"total"`
}

// newAccountScan uses the sources that this scan has opened.
func (r *Scanner) newAccountScan(rep *Report, name string) *accountScan {
	s := &accountScan{Scanner: r, rep: rep, name: name, recent: map[string]bool{}, faulty: map[string]map[string]bool{}, found: map[findings.Kin]int{},
		differing: map[ReplicaOf]*Difference{}}
	for _, region := range r.Regions {
		if source := r.looked.sources[messages.Place{Region: region, Participant: name}]; source != nil {
			s.sources = append(s.sources, source)
			s.faulty[region] = map[string]bool{}
		} else if r.Participants(region)[name] != "" {
			s.incomplete = true
		}
	}
	return s
}

// compareAccounts compares all accounts of a participant, or under Incremental those that changed since a time.
func (r *Scanner) compareAccounts(ctx context.Context, rep *Report, name string, since int64) {
	s := r.newAccountScan(rep, name)
	if len(s.sources) == 0 {
		return
	}
	if s.incomplete {
		rep.Skip("accounts of %s: not every region supplied them", name)
	}
	var changedSince int64
	if r.Incremental {
		changedSince = max(since, 1)
		r.looked.scopes[name] = &scope{changedSince: changedSince}
		rep.NotePartial("participant %s: only the accounts with recent entries were compared", name)
	}
	for at := s.start(); len(at.Cursors) > 0; {
		at = s.advance(ctx, at, changedSince)
	}
	s.followUp(ctx)
	s.finish()
}

func (s *accountScan) start() listing {
	at := listing{Cursors: map[string]string{}}
	for _, source := range s.sources {
		at.Cursors[source.region] = ""
	}
	return at
}

// advance compares the accounts on each region's next page. changedSince is 0 for a listing of all accounts.
func (s *accountScan) advance(ctx context.Context, at listing, changedSince int64) listing {
	s.rep.Pace(ctx)
	pages := askSources(s, func(rep *Report, source *accountSource) (messages.IDPage, error) {
		cursor, more := at.Cursors[source.region]
		if !more {
			return messages.IDPage{}, nil
		}
		return s.listIDs(ctx, rep, source, cursor, messages.Span{From: changedSince, To: s.changedBefore})
	})
	next := listing{Cursors: map[string]string{}, Listed: at.Listed, Total: at.Total}
	listedBy := map[string][]string{}
	for region, page := range pages {
		if page.Next != "" {
			next.Cursors[region] = page.Next
		}
		next.Listed = max(next.Listed, at.Listed+len(page.IDs))
		next.Total = max(next.Total, page.Total, next.Listed)
		for _, id := range page.IDs {
			if !s.recent[id] && !s.older[id] {
				listedBy[id] = append(listedBy[id], region)
			}
		}
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(listedBy)), messages.AccountsPerPage) {
		s.comparePage(ctx, ids, listedBy, changedSince > 0)
	}
	return next
}

// askSources returns each region's answer. A region that fails is reported, and left out of the rest of the scan.
func askSources[T any](s *accountScan, ask func(*Report, *accountSource) (T, error)) map[string]T {
	results := make([]struct {
		answer T
		rep    Report
		err    error
	}, len(s.sources))
	var wg sync.WaitGroup
	for i, source := range s.sources {
		result := &results[i]
		wg.Go(func() { result.answer, result.err = ask(&result.rep, source) })
		if !s.Concurrent {
			wg.Wait()
		}
	}
	wg.Wait()
	answers := map[string]T{}
	var working []*accountSource
	for i, source := range s.sources {
		s.rep.Bytes += results[i].rep.Bytes
		if err := results[i].err; err != nil {
			s.rep.Skip("accounts of %s in %s: %v", s.name, source.region, err)
			s.incomplete = true
			s.rejected = s.rejected || errors.Is(err, ErrBadRequest)
			continue
		}
		answers[source.region] = results[i].answer
		working = append(working, source)
	}
	s.sources = working
	return answers
}

// read returns the digests of some accounts in all regions, added to those of an earlier reading.
func (s *accountScan) read(ctx context.Context, ids []string, shallow bool, earlier regionDigests) regionDigests {
	return askSources(s, func(rep *Report, source *accountSource) (map[string]*accountDigest, error) {
		digests := earlier[source.region]
		if digests == nil {
			digests = make(map[string]*accountDigest, len(ids))
		}
		return digests, s.readDigests(ctx, rep, source, ids, shallow, digests)
	})
}

func (s *accountScan) comparePage(ctx context.Context, ids []string, listedBy map[string][]string, shallow bool) {
	all := s.read(ctx, ids, shallow, nil)
	// A finding needs the entries. An opening may also have been delivered between the reads of two regions.
	suspects := slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		return !slices.ContainsFunc(s.sources, func(source *accountSource) bool {
			return (shallow || all[source.region][id].notOpen()) && s.judgeAccount(all, source, id) != nil
		})
	})
	all = s.read(ctx, suspects, false, all)

	if len(s.recent) >= rememberedIDs {
		s.older = s.recent
		s.recent = map[string]bool{}
	}
	for _, id := range ids {
		for _, region := range listedBy[id] {
			if all[region] != nil && all[region][id] == nil { // For example, the id was altered to invalid UTF-8.
				all[region][id] = &accountDigest{Unrecorded: true}
			}
		}
		s.recent[id] = true
		if s.covered != nil && !shallow {
			s.covered[id] = true
			s.entries += all.unfolded(id)
		}
		for _, source := range s.sources {
			s.record(ctx, all, source, id)
		}
		s.notePostings(all, id)
	}
	if !s.rereading {
		s.rep.Accounts += len(ids)
	}
	if s.mixedTypes {
		s.rep.NotePartial("accounts of %s: the regions' programs have different fields; their states are compared after the rollout", s.name)
	}
}

// unfolded returns the most entries that any region keeps for an account's postings.
func (all regionDigests) unfolded(id string) (most int64) {
	for _, digests := range all {
		if d := digests[id]; d != nil {
			most = max(most, d.Postings-d.Folds)
		}
	}
	return most
}

// awaitsAdoption reports whether a bulk adoption has yet to open an account in a region.
func (s *accountScan) awaitsAdoption(all regionDigests, region, id string) bool {
	if !all[region][id].notOpen() || len(s.rep.LeftOut) > 0 { // Openings for a lost region stay queued.
		return false
	}
	for _, digests := range all {
		if d := digests[id]; d != nil && d.Adopting {
			return true
		}
	}
	return false
}

// judgeAccount returns an account's finding in one region, or nil.
func (s *accountScan) judgeAccount(all regionDigests, source *accountSource, id string) *findings.Finding {
	if s.awaitsAdoption(all, source.region, id) {
		return nil
	}
	f := findings.Finding{Class: findings.AmountAltered, Region: source.region, Participant: s.name, Account: id, Slot: slot.Of(id)}
	home := s.Owners[f.Slot].Region
	s.mixedTypes = s.mixedTypes || all[source.region][id].otherType(all[home][id])
	problem := all.judge(&f, home, source.explained[id])
	if problem == "" {
		return nil
	}
	f.Text = fmt.Sprintf("account %s in %s %s", id, source.region, problem)
	all.compareDigests(&f, home)
	return &f
}

// record adds an account's finding to the report, and notes any fault that must keep an earlier finding open.
func (s *accountScan) record(ctx context.Context, all regionDigests, source *accountSource, id string) {
	if s.awaitsAdoption(all, source.region, id) {
		if !s.rereading {
			s.adopting++
		}
		return
	}
	faulty := false
	if local := all[source.region][id]; local != nil {
		if local.Waiting {
			s.rep.NotePartial("accounts of %s in %s: the database rejects some rows, so only their records were compared; see lockstep region status", s.name, source.region)
		}
		faulty = local.EntriesDiffer || len(local.Damaged) > 0
		local.Damaged = slices.DeleteFunc(local.Damaged, func(k messages.BranchKey) bool { return source.branches[[2]string{k.Gid, k.Branch}] })
	}
	if f := s.judgeAccount(all, source, id); f != nil {
		if s.found[findings.KinOf(f)] == maxAccountFindings {
			s.omitted++
			return
		}
		s.found[findings.KinOf(f)]++
		s.showStates(ctx, all, f)
		s.rep.Findings = append(s.rep.Findings, *f)
		faulty = true
	}
	if faulty {
		s.faulty[source.region][id] = true
	}
}

// finish reports what was left out. Only a scan that knows all faults of its accounts may close findings.
func (s *accountScan) finish() {
	s.rep.Books += len(s.sources)
	if s.adopting > 0 {
		note := s.rep.Skip
		if s.rep.Whole {
			note = s.rep.NotePartial // The next pass compares them, so no operator is needed.
		}
		note("accounts of %s: %d rows are waiting for a bulk adoption or for the delivery of their opening; see lockstep region status, and run an interrupted adoption again", s.name, s.adopting)
	}
	if s.omitted > 0 {
		s.rep.Skip("accounts of %s: %d more findings were left out; resolve the others and scan again", s.name, s.omitted)
	}
	if s.incomplete || s.mixedTypes || s.omitted > 0 {
		return
	}
	for region, faulty := range s.faulty {
		s.looked.faulty[messages.Place{Region: region, Participant: s.name}] = faulty
	}
}

// CompareChanged compares the accounts whose entries changed in a span with their homes. It closes no finding.
// It returns the replicas that have other postings.
func (r *Scanner) CompareChanged(ctx context.Context, rep *Report, name string, changed messages.Span) map[ReplicaOf]*Difference {
	s := r.pagedScan(ctx, rep, name)
	s.changedBefore = changed.To
	for at := s.start(); len(at.Cursors) > 0; {
		at = s.advance(ctx, at, changed.From)
	}
	return s.differing
}

// CompareAccounts compares some accounts of a participant in all regions. It closes no finding.
func (r *Scanner) CompareAccounts(ctx context.Context, rep *Report, name string, ids []string) {
	s := r.pagedScan(ctx, rep, name)
	for page := range slices.Chunk(ids, messages.AccountsPerPage) {
		s.comparePage(ctx, page, nil, false)
	}
}

// pagedScan returns a scan of the regions in which a participant serves its accounts in pages.
func (r *Scanner) pagedScan(ctx context.Context, rep *Report, name string) *accountScan {
	for _, region := range r.Regions {
		endpoint := r.Participants(region)[name]
		if endpoint == "" {
			continue
		}
		_, status, err := r.Call(ctx, rep, http.MethodPost, endpoint+protocol.Check, []byte(`{"accounts":[]}`), nil)
		if err == nil {
			err = r.addSource(rep, messages.Place{Region: region, Participant: name}, endpoint, []byte(`{"paged":true}`))
		}
		if err != nil && !hasNoPages(status) {
			rep.Skip("accounts of %s in %s: %v", name, region, err)
		}
	}
	return r.newAccountScan(rep, name)
}

// maxShownStates bounds the findings of one scan for which both states are fetched.
const maxShownStates = 100

// showStates adds both states to a finding about a replica that has its home's postings, or another opening.
func (s *accountScan) showStates(ctx context.Context, all regionDigests, f *findings.Finding) {
	from := findings.ImportsFrom(f)
	local, source := all[f.Region][f.Account], all[from][f.Account]
	if !local.trusted() || source == nil || s.shown == maxShownStates {
		return
	}
	settled := local.Posted == source.Posted && local.Settled != source.Settled
	if !settled && local.Opening == source.Opening {
		return
	}
	s.shown++
	f.Facts = f.Text // The states change with every posting.
	states := map[string]string{}
	for _, region := range []string{f.Region, from} {
		var export struct {
			Record struct{ Opening, Settled string }
		}
		order, err := json.Marshal(findings.AccountRepair{Do: "export", Account: f.Account})
		if err == nil {
			order, _, err = s.Call(ctx, s.rep, http.MethodPost, s.Participants(region)[s.name]+protocol.Mend, order, remote.FenceHeaders(s.Owners, f.Gid, f.Account))
		}
		if err == nil {
			err = json.Unmarshal(order, &export)
		}
		if err != nil {
			f.Text += fmt.Sprintf(" (its state in %s could not be read: %.200s)", region, err)
			return
		}
		if states[region] = export.Record.Opening; settled {
			states[region] = export.Record.Settled
		}
	}
	f.Text += fmt.Sprintf(": it is %.300s, and %.300s in %s", states[f.Region], states[from], from)
	if states[f.Region] != states[from] { // The replica may have been repaired meanwhile.
		findings.SetComparison(f, map[bool]string{true: "state", false: "opening"}[settled], asJSON(states[f.Region]), asJSON(states[from]), "region "+from)
	}
}
