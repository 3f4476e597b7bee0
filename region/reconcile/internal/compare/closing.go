package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// This section ends findings that end by themselves: a region that did not go on (D19) goes on when what kept it is gone, a lost call
// comes after all, somebody sets right what was wrong; and no later window has what was found.

// cameOutcome is what becomes of a finding that has ended by itself.
const cameOutcome = "it has since arrived"

// Ended closes the findings whose facts are gone, and gives them: those of class D19 whose events have come and whose effects were
// applied meanwhile, and those of which overNow is sure. What does not answer leaves its findings as they are; those of D19 with an
// error. A finding that was accepted stays accepted. Accounts and open holds are those of the last Detect.
func (r *Scanner) Ended(ctx context.Context, a *arbiter.Arbiter, at time.Time) (ended []findings.Finding, err error) {
	all, err := findings.List(ctx, a)
	if err != nil {
		return nil, err
	}
	var begin, asked int
	if len(all) > 0 {
		begin = int(at.UnixMilli() % int64(len(all))) // elsewhere each time: there may be more than are asked for at once
	}
	for i := range all {
		f := &all[(begin+i)%len(all)]
		if !f.Stands() {
			continue
		}
		over, outcome := false, cameOutcome
		if f.Rest != "" {
			over, outcome = r.restIsOver(f, all), overOutcome
		} else if f.Class == findings.Stale {
			if over, err = r.came(ctx, f); err != nil {
				return ended, fmt.Errorf("finding %s of %s: %w", f.ID, f.Region, err)
			}
		} else if r.looked.found != nil || ofAccounts(f) && f.Branch == "" { // An account's recheck makes no request.
			over, outcome = !r.looked.found[f.ID] && r.overNow(ctx, f), overOutcome
		} else if asked < askedAgainMax {
			asked++
			over, outcome = r.overNow(ctx, f), overOutcome
		}
		if !over {
			continue
		}
		if r.Audit != nil {
			if err := r.Audit(ctx, fmt.Sprintf("%s %s in %s: %s", f.Class, f.ID, f.Region, outcome), f.ID); err != nil {
				return ended, err
			}
		}
		f.Status, f.Outcome, f.RepairedMillis = findings.Repaired, outcome, at.UnixMilli()
		if err := findings.Put(ctx, f, a); errors.Is(err, arbiter.ErrChanged) {
			continue // somebody repairs it, or decides, at this moment
		} else if err != nil {
			return ended, err
		}
		ended = append(ended, *f)
	}
	return ended, nil
}

// came asks a region again for what it lacked.
func (r *Scanner) came(ctx context.Context, f *findings.Finding) (bool, error) {
	var none Report
	var e findings.Resume
	var u findings.Unapplied
	if err := json.Unmarshal(f.Evidence, &e); err != nil {
		return false, fmt.Errorf("the finding's evidence: %w", err)
	}
	if e.Gid != "" {
		var row messages.RowAnswer
		err := r.Get(ctx, &none, f.Region, "/v1/drift/row?gid="+url.QueryEscape(e.Gid), &row)
		return err == nil && row.Row != nil && row.Row.Finish.Seq > 0, err
	}
	if err := json.Unmarshal(f.Evidence, &u); err != nil || u.At == 0 {
		return false, err // found by an older version, which did not say when
	}
	tx, err := r.FinishedAt(ctx, f.Region, f.Gid, u.At)
	return tx != nil && tx.Applied, err
}

// This section looks at the facts of one finding again. It says that they are gone only where all that the finding was judged by was
// asked, has answered, and is right by now: no later window would find again what is closed wrongly.

const (
	// askedAgainMax bounds how many findings one call of Ended asks for, except after a full scan.
	askedAgainMax = 200
	overOutcome   = "a later scan found no difference"
)

// looked is what the last Detect has seen whole, whatever its window: books that were checked, and open holds.
type looked struct {
	faulty  map[messages.Place]map[string]bool // accounts with any fault, also one that other findings explain
	unknown map[messages.Place]map[string]bool // ids of open holds of transactions that nobody knows
	before  int64                              // holds that were made later were not asked for
	begun   int64                              // unix ms: a check of a large book says nothing of what was found since

	sources map[messages.Place]*accountSource
	scopes  map[string]*scope // by participant
	// found has the ids of the findings of a full scan on demand. It is nil after other scans.
	found map[string]bool
}

func newLooked(before int64) looked {
	return looked{faulty: map[messages.Place]map[string]bool{}, unknown: map[messages.Place]map[string]bool{}, before: before, begun: time.Now().UnixMilli(),
		sources: map[messages.Place]*accountSource{}, scopes: map[string]*scope{}}
}

// overNow says whether a finding's facts are gone. Classes that are not here, and all that does not answer, stay as they are.
func (r *Scanner) overNow(ctx context.Context, f *findings.Finding) bool {
	at := messages.Place{Region: f.Region, Participant: f.Participant}
	if f.Class == findings.TxMissing && findings.WasPosted(f) {
		return r.postingHasItsRecord(ctx, f)
	}
	if f.Class == findings.SetBack && f.Participant == "" {
		return r.journalIsRefilled(ctx, f)
	}
	if findings.OfHold(f) {
		return r.holdIsOver(f, at)
	}
	switch f.Class {
	case findings.AmountAltered, findings.Compensating, findings.PhantomEntry, findings.CancelTwice:
		faulty, checked := r.looked.faulty[at]
		return checked && f.FoundMillis < r.looked.begun && !faulty[subjectOf(f)] && r.looked.scopes[f.Participant].covers(f) && r.sourceAgrees(f) && r.barrierRowsAreRight(ctx, f)
	case findings.SettlementMissing:
		return r.HasSettlement(ctx, f.Region, f.Gid)
	case findings.Unreplicated:
		if f.Gid == "" {
			return r.hasSamePostings(ctx, f)
		}
		return r.hasBeenPosted(ctx, f) || r.hasBeenRemoved(ctx, f)
	case findings.Invariant:
		violated, checked := r.looked.faulty[everywhere(f.Participant)]
		if f.HistoryTable != "" {
			violated, checked = r.looked.faulty[historyOf(f.Participant)]
		}
		return checked && f.FoundMillis < r.looked.begun && !violated[f.Account]
	case findings.PhantomHold, findings.TxMissing:
		return f.Participant == "" && r.recordsAgree(ctx, f)
	case findings.LostConfirm, findings.LostCancel, findings.ConfirmTwice, findings.BothApplied, findings.LegAltered, findings.WrongAccount, findings.RowMissing, findings.EffectMissing, findings.NeverTried, findings.AppliedTwice, findings.UnitSwapped, findings.StatusFlipped, findings.SetBack:
		if f.Branch != "" {
			return r.branchIsRight(ctx, f)
		}
		return f.Class == findings.StatusFlipped && r.recordsAgree(ctx, f)
	case findings.EventMissing, findings.Overwritten, findings.RecordAltered:
		return r.recordsAgree(ctx, f)
	case findings.Stale, findings.Unpublished, findings.ChainsDiffer, findings.NotCompared: // Stale has came
	}
	return false
}

// holdIsOver says whether the hold that a finding is of was looked for and is not open any more, or has a transaction that ends it.
func (r *Scanner) holdIsOver(f *findings.Finding, at messages.Place) bool {
	var h findings.OpenHold
	unknown, asked := r.looked.unknown[at]
	err := json.Unmarshal(f.Evidence, &h)
	return asked && err == nil && !h.Posted && h.Since < r.looked.before && !unknown[h.ID]
}

// recordsAgree says whether all regions have the same record of a transaction, each in its chain.
func (r *Scanner) recordsAgree(ctx context.Context, f *findings.Finding) bool {
	for _, region := range strings.Split(f.Region, " or ") {
		if !slices.Contains(r.Regions, region) {
			return false
		}
	}
	var first messages.RowAnswer
	for i, region := range r.Regions {
		row, err := r.Row(ctx, nil, region, f.Gid)
		if err != nil || row.Row == nil || row.Row.Finish.Seq == 0 || !row.Sound {
			return false
		}
		if i == 0 {
			first = row
		} else if !reflect.DeepEqual(first.Row, row.Row) {
			return false
		}
	}
	return len(r.Regions) > 1
}

// branchIsRight judges a branch anew, as a look at its time would.
func (r *Scanner) branchIsRight(ctx context.Context, f *findings.Finding) bool {
	endpoint := r.Inspectable(f.Region)[f.Participant]
	row, err := r.Row(ctx, nil, f.Region, f.Gid)
	if endpoint == "" || err != nil || row.Row == nil || row.Row.Finish.Seq == 0 {
		return false
	}
	tx, err := r.FinishedAt(ctx, f.Region, f.Gid, row.Row.FinishedAt)
	if err != nil || tx == nil || !tx.Applied {
		return false
	}
	for i := range tx.Branches {
		b := &tx.Branches[i]
		if b.ID != f.Branch {
			continue
		}
		p, rest := r.Table.SplitDatabase(b.URL, b.Account, b.Payload, tx.Slot)
		if p == nil || p.Name != f.Participant {
			return false
		}
		part := []asked{{tx, b, rest}}
		in, want, err := r.facts(ctx, &Report{}, endpoint, part)
		if err == nil && remote.BarrierOnly(p, f.Region) {
			n := r.Table.AccountSlot(b.URL, b.Account, b.Payload, tx.Slot)
			return len(in[0].Ops) > 0 && r.judgeBarrier(p.DataRegion(n, r.Owners[n], r.RegionName), p, n, &part[0], &in[0]) == nil
		}
		if err != nil || !proves(f, tx, &in[0], &want[0]) {
			return false
		}
		at := messages.Place{Region: f.Region, Participant: f.Participant}
		if again, err := r.judgeWithPeers(ctx, &Report{}, at, &part[0], &in[0], &want[0]); err != nil || again != nil {
			return false
		}
		if f.Class == findings.RowMissing {
			if lost, err := r.lostSlot(ctx, &Report{}, f.Region, f.Participant, &part[0], &in[0]); err != nil || lost != nil {
				return false
			}
		}
		altered, _, err := r.altered(ctx, &Report{}, f.Region, f.Gid)
		return err == nil && !altered
	}
	return false
}

// proves says whether a participant has said enough for its silence to be an answer: that the branch has ended, what its books have
// where the finding was of them, and what the payload does where it was of rows.
func proves(f *findings.Finding, tx *messages.Finished, in *protocol.Inspected, want *messages.Effects) bool {
	switch {
	case len(in.Ops) == 0: // a barrier that has forgotten the branch, or was set back
		return false
	case in.Books == nil:
		return f.Class == findings.LostConfirm || f.Class == findings.LostCancel || f.Class == findings.NeverTried
	case findings.IsMend(f.Evidence):
		return tx.Commit && want.Known && len(want.Legs) == 1 && len(in.Books.Legs) == 1
	}
	return true
}

// This section keeps a partial scan from closing findings about records that it has not read.

// scope is the part of a participant that a scan has read. A nil scope is all of it.
type scope struct {
	// accounts were compared with all their entries.
	accounts map[string]bool
	// changedSince, unless 0, limits the audit to the barrier rows written since then, and leaves out the invariants.
	changedSince int64
	// repairable means that earlier steps of the same pass have found drift with an automatic repair.
	repairable bool
}

func (s *scope) incremental() bool { return s != nil && s.changedSince != 0 }

// covers reports whether the scan would have found f again. Every scan reads all fences, blocks and open holds.
func (s *scope) covers(f *findings.Finding) bool {
	switch {
	case s == nil:
		return true
	case f.Account != "" && f.Gid == "":
		return s.accounts[f.Account]
	case f.Account == "" && f.Gid != "":
		return !s.incremental()
	}
	return true
}

// repairable reports whether a participant has a finding with an automatic repair.
func (rep *Report) repairable(participant string) bool {
	return slices.ContainsFunc(rep.Findings, func(f findings.Finding) bool { return f.Participant == participant && f.Repair != "" })
}

// ofAccounts reports whether a finding comes from the comparison of a participant's whole books.
func ofAccounts(f *findings.Finding) bool {
	return slices.Contains([]findings.Class{findings.AmountAltered, findings.Compensating, findings.PhantomEntry, findings.CancelTwice}, f.Class)
}

// restIsOver reports whether a finding that stands for unlisted accounts is disproved: a full scan found only listed faults.
func (r *Scanner) restIsOver(rest *findings.Finding, all []findings.Finding) bool {
	faulty, checked := r.looked.faulty[messages.Place{Region: rest.Region, Participant: rest.Participant}]
	if !checked || r.looked.scopes[rest.Participant] != nil || !ofAccounts(rest) || rest.Of.To > 0 || rest.FoundMillis >= r.looked.begun {
		return false
	}
	isListed := map[string]bool{}
	for i := range all {
		if f := &all[i]; f.Rest == "" && f.Status != findings.Repaired && f.Region == rest.Region && f.Participant == rest.Participant && ofAccounts(f) {
			isListed[subjectOf(f)] = true
		}
	}
	for subject, isFaulty := range faulty {
		if isFaulty && !isListed[subject] {
			return false
		}
	}
	return true
}

// This section closes the findings that a region's outage causes. Each needs positive evidence: silence closes nothing.

// postingHasItsRecord reports whether a posting without a transaction (D14) is now explained.
// Every region must have the same record in its chain, and the participant must match that record's branch.
func (r *Scanner) postingHasItsRecord(ctx context.Context, f *findings.Finding) bool {
	return len(r.LeftOut()) == 0 && r.recordsAgree(ctx, f) && r.branchIsRight(ctx, f)
}

// journalIsRefilled reports whether a journal that lacked its own events (D21) now ends at the slot's forced seal.
//
// A restored journal normally needs review, because it may have lost later events that no other region has.
// After a failover, the seal is the end of the chain, and the recovery has settled or given up everything beyond it.
func (r *Scanner) journalIsRefilled(ctx context.Context, f *findings.Finding) bool {
	var lacked messages.ChainEnd
	owner := r.Owners[f.Slot]
	seal := owner.Seal
	if json.Unmarshal(f.Evidence, &lacked) != nil || lacked.Seq == 0 || owner.Lost != 0 || owner.Region == f.Region {
		return false
	}
	if seal == nil || !seal.Forced || r.RegionName(seal.Epoch.Region()) != f.Region || seal.Seq < lacked.Seq {
		return false
	}
	var heads []byte
	if r.Get(ctx, &Report{}, f.Region, "/v1/drift/heads", &heads) != nil {
		return false
	}
	if !slices.ContainsFunc(messages.DecodeHeads(heads), func(h messages.HeadAnswer) bool {
		return h.Origin == seal.Epoch.Region() && h.Slot == f.Slot && h.Seq == seal.Seq && strings.HasPrefix(seal.Chain, fmt.Sprintf("%016x", h.Chain))
	}) {
		return false
	}
	var missing messages.ChainEnds
	return r.Query(ctx, nil, f.Region, "/v1/drift/lost", messages.ChainEnds{{Slot: f.Slot, Seq: lacked.Seq}, {Slot: f.Slot, Seq: seal.Seq}}, &missing) == nil && len(missing) == 0
}

// sourceAgrees reports whether the last scan has found nothing wrong with the account in the region that a finding compares with.
func (r *Scanner) sourceAgrees(f *findings.Finding) bool {
	from := findings.ImportsFrom(f)
	if from == "" || r.Owners[f.Slot].Region != f.Region || r.IsRemoved(from) {
		return true
	}
	faulty, checked := r.looked.faulty[messages.Place{Region: from, Participant: f.Participant}]
	return checked && !faulty[f.Account]
}
