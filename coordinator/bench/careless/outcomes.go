package careless

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// Outcomes is what the coordinators have recorded of the scripts.
type Outcomes struct {
	// Changes adds up the committed branches by "SERVICE ACCOUNT".
	Changes map[string]int64
	Commits int
	// Problems describes the transactions that are open, lost, or committed with an impossible amount.
	Problems []string
	// Unbalanced describes the commits that have changed the total. Only a conserved quantity prevents those.
	Unbalanced []string
}

// Outcomes looks up every script's transactions.
func (c *Client) Outcomes(ctx context.Context) Outcomes {
	o := Outcomes{Changes: map[string]int64{}}
	for _, s := range c.Scripts {
		for _, gid := range []string{s.Gid, s.Gid + "x"} {
			confirmed, isCommitted, err := c.lookUp(ctx, gid)
			if isCommitted {
				err = c.addCommit(&o, s, confirmed)
			}
			if err != nil {
				o.Problems = append(o.Problems, fmt.Sprintf("%s %v\n  %v", gid, err, s))
			}
		}
	}
	return o
}

func (c *Client) lookUp(ctx context.Context, gid string) (confirmed []Branch, isCommitted bool, _ error) {
	region := slices.Max(*c.regions.Load())
	status, answer := c.Send(ctx, http.MethodGet, c.Coordinators[region]+"/api/dtmsvr/query?gid="+url.QueryEscape(gid), nil)
	var stored struct {
		Transaction struct{ Status string }
		Branches    []struct {
			URL, Op string
			Payload []byte `json:"bin_data"`
		}
	}
	err := json.Unmarshal([]byte(answer), &stored)
	switch phase := stored.Transaction.Status; {
	case err != nil || status != http.StatusOK:
		return nil, false, errors.Join(fmt.Errorf("cannot be read: %d %s", status, answer), err)
	case (phase == "" || phase == "failed") && !c.acknowledged[gid]:
		return nil, false, nil
	case phase != "succeed":
		return nil, false, fmt.Errorf("has the status %q (commit acknowledged: %v): %s", phase, c.acknowledged[gid], answer)
	}
	for _, b := range stored.Branches {
		if b.Op != "confirm" {
			continue
		}
		// A record that a failover has rebuilt from tries has no payloads, and lacks the failed region's branches.
		if strings.HasSuffix(b.URL, txn.SettlePath) {
			return c.stored[gid], true, nil
		}
		payload, err := decode(b.Payload)
		if err != nil {
			return nil, false, fmt.Errorf("has the payload %q: %w", b.Payload, err)
		}
		confirmed = append(confirmed, Branch{Confirm: b.URL, Payload: payload})
	}
	return confirmed, true, nil
}

func (c *Client) addCommit(o *Outcomes, s *Script, confirmed []Branch) error {
	o.Commits++
	var sum int64
	for _, b := range confirmed {
		service := s.Service
		if i := slices.IndexFunc(c.Services, func(other Service) bool { return strings.HasPrefix(b.Confirm, "lockstep://"+other.Name+"/") }); i >= 0 {
			service = c.Services[i] // A repeat may have gone to another service.
		}
		account, amount, err := service.effectOf(b.Payload)
		if err != nil {
			return err
		}
		if strings.HasSuffix(b.Confirm, "/"+service.Debit+"/confirm") {
			amount = -amount
		}
		sum += amount
		o.Changes[fmt.Sprint(service.Name, " ", account)] += amount
	}
	if sum != 0 {
		o.Unbalanced = append(o.Unbalanced, fmt.Sprintf("%v\n  is committed, and does not balance: %+v", s, confirmed))
	}
	return nil
}

// effectOf returns the account and the amount of a committed payload. One that an operator's commit has restored may have only its plan.
func (s Service) effectOf(payload map[string]any) (account any, amount int64, _ error) {
	if plan, isPlanned := payload[plans.Field].(map[string]any); isPlanned && len(payload) == 1 {
		payload, s = plan, Service{AccountField: "account", AmountPath: []string{"amount"}}
	}
	amount, isWhole := s.units(payload)
	if !isWhole {
		return nil, 0, fmt.Errorf("has committed the amount %v; the service must refuse a fraction of its smallest unit", valueAt(payload, s.AmountPath))
	}
	return payload[s.AccountField], amount, nil
}
