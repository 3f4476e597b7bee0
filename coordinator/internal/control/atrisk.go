package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// AtRisk is the policy of some failed-over slots.
type AtRisk struct {
	slot.Risk
	Slots   int    `json:"slots"`
	Refuses string `json:"refuses"`
	// Differing names the participants that enforce another policy.
	Differing []string `json:"differing,omitempty"`
}

// DefaultAtRisk returns the policy for an operator who names none: limit if there is a cap, and otherwise block.
func DefaultAtRisk(limit int64) slot.Policy {
	if limit != 0 {
		return slot.Limit
	}
	return slot.Block
}

// Refusals says which payments a policy refuses.
func Refusals(failed string, risk slot.Risk) string {
	switch risk.Policy {
	case slot.Block:
		return fmt.Sprintf("Every payment or refund that debits an account from %s is refused, including its stock. Credits and global_only accounts still work.", failed)
	case slot.Limit:
		return fmt.Sprintf("A payment or refund is refused if it takes the debits of an account from %s, or of its stock, above %d minor units in total.", failed, risk.Cap)
	}
	return fmt.Sprintf("No payment is refused. An account may spend money again that it spent in %s just before the failure.", failed)
}

func checkRisk(r slot.Risk) error {
	switch {
	case r.Policy != slot.Block && r.Policy != slot.Limit && r.Policy != slot.Allow:
		return invalid("at_risk", "%q is not block, limit or allow", r.Policy)
	case r.Policy == slot.Limit && r.Cap <= 0:
		return invalid("cap", "--at-risk=limit wants the amount that an account may spend, in minor units; or say --at-risk=block")
	case r.Policy != slot.Limit && r.Cap != 0:
		return invalid("cap", "it goes with --at-risk=limit, not with %s", r.Policy)
	}
	return nil
}

// RiskText names a policy with its cap.
func RiskText(r slot.Risk) string {
	if r.Policy == slot.Limit {
		return fmt.Sprintf("limit, %d per account", r.Cap)
	}
	return string(r.Policy)
}

// atRisk groups a failed region's slots by policy, strictest first.
func (s Accounts) atRisk(ctx context.Context, failed string, owners *slot.Map, slots []int) (out []AtRisk, _ error) {
	groups := map[slot.Risk][]int{}
	for _, n := range slots {
		groups[owners[n].Risk] = append(groups[owners[n].Risk], n)
	}
	for risk, group := range groups {
		homes, err := s.promotedHomes(ctx, owners, group)
		if err != nil {
			return nil, err
		}
		entry := AtRisk{Risk: risk, Slots: len(group), Refuses: Refusals(failed, risk)}
		for _, home := range homes {
			// Other issues report a participant that is down or has not adopted the accounts.
			if errors.Is(s.checkEnforced(ctx, home, risk, adminclient.Silence), errOtherPolicy) {
				entry.Differing = append(entry.Differing, home.name)
			}
		}
		out = append(out, entry)
	}
	slices.SortFunc(out, func(a, b AtRisk) int { return cmp.Compare(a.Allowance(), b.Allowance()) })
	return out, nil
}

func (l *issueList) addAtRisk(failed string, risk AtRisk) {
	const runbook = "runbooks/region-lost.md#the-at-risk-policy"
	change := Action{Kind: ChangeAtRisk, Region: failed}
	if len(risk.Differing) > 0 {
		l.add(rankAccounts, runbook, change, "the at-risk policy of %s is not in force at %s; set it again", failed, strings.Join(risk.Differing, ", ")).about(partPolicy, failed)
	}
	impact := health.Impact{Effect: risk.Refuses, Runbook: runbook, Critical: risk.Policy == slot.Block}
	rank := rankRecovery
	if impact.Critical {
		rank = rankAccounts
	}
	l.addImpact(rank, impact, change, "the at-risk policy of %d slots from %s is %s", risk.Slots, failed, RiskText(risk.Risk)).about(partPolicy, failed)
}

const policyPath = protocol.Policy

// promotedHome is a participant's database in a failover target.
type promotedHome struct {
	name, endpoint string
	slots          []slotEpoch
}

type slotEpoch struct {
	Slot  int        `json:"slot"`
	Epoch slot.Epoch `json:"epoch"`
}

func (s Accounts) promotedHomes(ctx context.Context, owners *slot.Map, slots []int) (homes []promotedHome, _ error) {
	byRegion := map[string][]slotEpoch{}
	for _, n := range slots {
		byRegion[owners[n].Region] = append(byRegion[owners[n].Region], slotEpoch{n, owners[n].Epoch})
	}
	all, err := s.databases(ctx)
	for _, p := range all {
		for _, region := range slices.Sorted(maps.Keys(byRegion)) {
			if p.Movable() && strings.HasPrefix(p.Endpoints[region], "http") {
				homes = append(homes, promotedHome{p.Name + " in " + region, p.Endpoints[region], byRegion[region]})
			}
		}
	}
	return homes, err
}

var errOtherPolicy = errors.New("it enforces another policy")

// checkEnforced fails unless a participant has adopted the slots, and each has the policy or has had its policy lifted.
func (s Accounts) checkEnforced(ctx context.Context, home promotedHome, want slot.Risk, timeout time.Duration) error {
	var rows []struct {
		slotEpoch
		Replica bool
		Policy  struct {
			Risk slot.Policy
			Cap  int64
		}
	}
	if err := s.getFromParticipant(ctx, home.endpoint, policyPath, timeout, &rows); err != nil {
		return fmt.Errorf("read its policy, which older SDKs do not serve: %w", err)
	}
	adopted := map[slotEpoch]slot.Risk{}
	for _, row := range rows {
		if !row.Replica {
			adopted[row.slotEpoch] = slot.Risk{Policy: row.Policy.Risk, Cap: row.Policy.Cap}
		}
	}
	var differs error
	for _, at := range home.slots {
		switch risk, ok := adopted[at]; {
		case !ok:
			return fmt.Errorf("it has not adopted slot %d at epoch %d", at.Slot, at.Epoch)
		case risk.Policy != "" && risk != want:
			differs = errOtherPolicy
		}
	}
	return differs
}
