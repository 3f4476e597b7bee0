package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// importsFrom returns the region from which a finding's repair would take the account's record, or "".
func (f *Finding) importsFrom() string {
	var order accountRepair
	if f.Class != AmountAltered || json.Unmarshal(f.Evidence, &order) != nil || order.Do != "import" {
		return ""
	}
	return order.From
}

// refuseWrongSource removes a repair whose source has an unresolved finding of its own about the account's record.
//
// A replica that differs from its home gets a finding. A failover then makes it the home, and a scan finds the right copy to differ.
// The first finding therefore stays until both agree, and while it does, the second has no automatic repair.
func (f *Finding) refuseWrongSource(known []Finding) {
	from := f.importsFrom()
	if from == "" {
		return
	}
	i := slices.IndexFunc(known, func(other Finding) bool {
		return other.Stands() && other.Region == from && other.Participant == f.Participant && other.Account == f.Account && other.importsFrom() != ""
	})
	if i < 0 {
		return
	}
	f.Text += fmt.Sprintf("; the copy in %s was already known to be wrong (finding %s), so a person must choose", from, known[i].ID)
	f.Repair = ""
	f.Evidence = nil
}

// sourceAgrees reports whether the last scan has found nothing wrong with the account in the region that a finding compares with.
func (r *Scanner) sourceAgrees(f *Finding) bool {
	from := f.importsFrom()
	if from == "" || r.Owners[f.Slot].Region != f.Region || r.IsRemoved(from) {
		return true
	}
	faulty, checked := r.looked.faulty[messages.Place{Region: from, Participant: f.Participant}]
	return checked && !faulty[f.Account]
}

// MakesUnusable reports whether a finding means that its account's balance in its region may be wrong, with no source there to tell.
func (f *Finding) MakesUnusable() bool {
	lacksPosting := f.Class == LostConfirm || f.Class == EffectMissing || f.Class == Unreplicated
	hasWrongRecord := f.Class == AmountAltered && f.Gid == "" && (f.Repair == "" || f.importsFrom() != "")
	return f.Stands() && f.Participant != "" && f.Account != "" && (lacksPosting || hasWrongRecord)
}

// maxShownStates bounds the findings of one scan for which both states are fetched.
const maxShownStates = 100

// showStates adds both states to a finding about a replica that has its home's postings, or another opening.
func (s *accountScan) showStates(ctx context.Context, all regionDigests, f *Finding) {
	from := f.importsFrom()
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
		order, err := json.Marshal(accountRepair{Do: "export", Account: f.Account})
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
		f.SetComparison(map[bool]string{true: "state", false: "opening"}[settled], asJSON(states[f.Region]), asJSON(states[from]), "region "+from)
	}
}
