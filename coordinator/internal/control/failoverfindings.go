package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps a failover from promoting a replica that drift has found to be wrong.

// addFindings lists the plan's accounts that have such a finding in the target.
func (s Failovers) addFindings(ctx context.Context, p *FailoverPlan) {
	p.addFindings(s.listFindings(ctx))
}

func (s Failovers) listFindings(ctx context.Context) ([]reconcile.Finding, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	return reconcile.List(ctx, s.Arbiter)
}

func (p *FailoverPlan) addFindings(all []reconcile.Finding, err error) {
	if err != nil { // For example, this process lacks the key of encrypted findings. That must not prevent a failover.
		p.FindingsUnknown = err.Error()
		return
	}
	for _, f := range all {
		if n := slot.Of(f.Account); f.Region == p.Plan.To && f.MakesUnusable() && slices.Contains(p.Plan.Slots, n) {
			p.findings = append(p.findings, f)
			p.WillBlock = append(p.WillBlock, place.AccountProblem{Participant: f.Participant, Slot: n, Account: f.Account, Cause: blockCause(&f)})
		}
	}
}

func blockCause(f *reconcile.Finding) string {
	return fmt.Sprintf("drift finding %s (%s) was unresolved at the failover", f.ID, f.Class)
}

// blockFindings blocks those accounts before their slots move. A participant that cannot do so does not stop the failover.
func (s Failovers) blockFindings(ctx context.Context, a Actor, p *FailoverPlan) error {
	if len(p.findings) == 0 {
		return nil
	}
	limited, cancel := s.within(ctx)
	defer cancel()
	table, err := registry.Load(limited, s.Arbiter)
	if err != nil {
		return fail(Unavailable, checkArbiter, "%w", err)
	}
	var failures []error
	for _, f := range p.findings {
		database := table.Named(f.Participant)
		if database == nil || !database.Movable() {
			continue
		}
		order := map[string]string{"do": "block", "account": f.Account, "cause": blockCause(&f)}
		if f.Class == reconcile.LostConfirm { // Its repair ends the block.
			order["gid"], order["branch"] = f.Gid, f.Branch
		}
		body, err := json.Marshal(order)
		if err == nil {
			_, err = s.callParticipant(limited, http.MethodPost, database.Endpoints[f.Region], protocol.Repair, body)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("account %q of %s: %w", f.Account, f.Participant, err))
		}
	}
	if len(failures) == 0 {
		return nil
	}
	description := fmt.Sprintf("%d accounts with drift findings were NOT blocked: %s", len(failures), text.Shorten(errors.Join(failures...).Error(), 500))
	return s.Audit(ctx, a, "failover", description, p.Plan.ID)
}
