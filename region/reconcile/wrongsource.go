package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// sourceAgrees reports whether the last scan has found nothing wrong with the account in the region that a finding compares with.
func (r *Scanner) sourceAgrees(f *Finding) bool {
	from := findings.ImportsFrom(f)
	if from == "" || r.Owners[f.Slot].Region != f.Region || r.IsRemoved(from) {
		return true
	}
	faulty, checked := r.looked.faulty[messages.Place{Region: from, Participant: f.Participant}]
	return checked && !faulty[f.Account]
}

// maxShownStates bounds the findings of one scan for which both states are fetched.
const maxShownStates = 100

// showStates adds both states to a finding about a replica that has its home's postings, or another opening.
func (s *accountScan) showStates(ctx context.Context, all regionDigests, f *Finding) {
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
