package reconcile

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// This file looks at the facts of one finding again. It says that they are gone only where all that the finding was judged by was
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
func (r *Scanner) overNow(ctx context.Context, f *Finding) bool {
	at := messages.Place{Region: f.Region, Participant: f.Participant}
	if f.Class == TxMissing && findings.WasPosted(f) {
		return r.postingHasItsRecord(ctx, f)
	}
	if f.Class == SetBack && f.Participant == "" {
		return r.journalIsRefilled(ctx, f)
	}
	if findings.OfHold(f) {
		return r.holdIsOver(f, at)
	}
	switch f.Class {
	case AmountAltered, Compensating, PhantomEntry, CancelTwice:
		faulty, checked := r.looked.faulty[at]
		return checked && f.FoundMillis < r.looked.begun && !faulty[subjectOf(f)] && r.looked.scopes[f.Participant].covers(f) && r.sourceAgrees(f) && r.barrierRowsAreRight(ctx, f)
	case SettlementMissing:
		return r.HasSettlement(ctx, f.Region, f.Gid)
	case Unreplicated:
		if f.Gid == "" {
			return r.hasSamePostings(ctx, f)
		}
		return r.hasBeenPosted(ctx, f) || r.hasBeenRemoved(ctx, f)
	case Invariant:
		violated, checked := r.looked.faulty[everywhere(f.Participant)]
		return checked && f.FoundMillis < r.looked.begun && !violated[f.Account]
	case PhantomHold, TxMissing:
		return f.Participant == "" && r.recordsAgree(ctx, f)
	case LostConfirm, LostCancel, ConfirmTwice, BothApplied, LegAltered, WrongAccount, RowMissing, EffectMissing, NeverTried, AppliedTwice, UnitSwapped, StatusFlipped, SetBack:
		if f.Branch != "" {
			return r.branchIsRight(ctx, f)
		}
		return f.Class == StatusFlipped && r.recordsAgree(ctx, f)
	case EventMissing, Overwritten, RecordAltered:
		return r.recordsAgree(ctx, f)
	case Stale, Unpublished, ChainsDiffer, NotCompared: // Stale has came
	}
	return false
}

// holdIsOver says whether the hold that a finding is of was looked for and is not open any more, or has a transaction that ends it.
func (r *Scanner) holdIsOver(f *Finding, at messages.Place) bool {
	var h findings.OpenHold
	unknown, asked := r.looked.unknown[at]
	err := json.Unmarshal(f.Evidence, &h)
	return asked && err == nil && !h.Posted && h.Since < r.looked.before && !unknown[h.ID]
}

// recordsAgree says whether all regions have the same record of a transaction, each in its chain.
func (r *Scanner) recordsAgree(ctx context.Context, f *Finding) bool {
	for _, region := range strings.Split(f.Region, " or ") {
		if !slices.Contains(r.Regions, region) {
			return false
		}
	}
	var first RowAnswer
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
func (r *Scanner) branchIsRight(ctx context.Context, f *Finding) bool {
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
		in, want, err := r.facts(ctx, &ScanReport{}, endpoint, part)
		if err == nil && remote.BarrierOnly(p, f.Region) {
			n := r.Table.AccountSlot(b.URL, b.Account, b.Payload, tx.Slot)
			return len(in[0].Ops) > 0 && r.judgeBarrier(p.DataRegion(n, r.Owners[n], r.RegionName), p, n, &part[0], &in[0]) == nil
		}
		if err != nil || !proves(f, tx, &in[0], &want[0]) || r.judge(f.Region, f.Participant, &part[0], &in[0], &want[0]) != nil {
			return false
		}
		if f.Class == RowMissing {
			if lost, err := r.lostSlot(ctx, &ScanReport{}, f.Region, f.Participant, &part[0], &in[0]); err != nil || lost != nil {
				return false
			}
		}
		altered, _, err := r.altered(ctx, &ScanReport{}, f.Region, f.Gid)
		return err == nil && !altered
	}
	return false
}

// proves says whether a participant has said enough for its silence to be an answer: that the branch has ended, what its books have
// where the finding was of them, and what the payload does where it was of rows.
func proves(f *Finding, tx *Finished, in *protocol.Inspected, want *messages.Effects) bool {
	switch {
	case len(in.Ops) == 0: // a barrier that has forgotten the branch, or was set back
		return false
	case in.Books == nil:
		return f.Class == LostConfirm || f.Class == LostCancel || f.Class == NeverTried
	case findings.IsMend(f.Evidence):
		return tx.Commit && want.Known && len(want.Legs) == 1 && len(in.Books.Legs) == 1
	}
	return true
}
