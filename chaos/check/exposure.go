package check

import (
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// Exposure is what an operator has accepted at a forced failover: the one exception that G7 names.
type Exposure struct {
	// Accounts had their home in the lost region. Each may spend Cap minor units at the heir, whatever it has spent unheard.
	Accounts []string `json:"accounts"`
	Cap      int64    `json:"cap"`
	// Suspense is the account from which the house pays them what they lack afterwards.
	Suspense string `json:"suspense"`
}

// withinExposure is I1's part where an operator has let accounts spend. In each region they keep their limits (I2), so that what both
// regions together let one spend too much shows only as what it would lack without suspense: that is nothing outside the exposure, and
// at most the cap inside. Where no account went past its limit, nothing of that is proven.
func (v *view) withinExposure(x *Exposure, r *Result) {
	settled := map[string]int64{}
	for _, op := range v.Ops {
		if op.From == x.Suspense && v.outcome[op.Gid] == history.Committed {
			settled[op.To] += op.Amount
		}
	}
	went := map[string]bool{}
	for _, b := range v.Books {
		for _, a := range b.Accounts {
			past := settled[a.ID] - a.Balance()
			if r.Examined++; a.House() || past <= 0 {
				continue
			}
			switch went[a.ID] = true; {
			case !slices.Contains(x.Accounts, a.ID):
				r.bad("%s: %s went %d past its limit, but is not one of the accounts at risk", b.Region, a.ID, past)
			case past > x.Cap:
				r.bad("%s: %s went %d past its limit, but the operator's cap is %d", b.Region, a.ID, past, x.Cap)
			case a.Balance() < 0:
				r.bad("%s: %s went %d past its limit, but only %d was paid to it from the suspense account", b.Region, a.ID, past, settled[a.ID])
			}
		}
	}
	r.Armed = r.Armed && len(went) > 0
	r.Arming += fmt.Sprintf("; %d accounts exceeded their limits (1 required)", len(went))
}
