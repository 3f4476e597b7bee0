package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
)

// carelessConfig describes the deployment to the careless client, and says why it has left participants out.
func (r *running) carelessConfig(ctx context.Context) (config careless.Config, leftOut []string, _ error) {
	config = careless.Config{Seed: r.o.Seed, MaxAmount: carelessMaxAmount, Coordinators: map[string]string{}}
	for _, region := range r.d.Regions {
		config.Coordinators[region.Name] = "http://" + region.HTTP[0]
		config.Accounts = append(config.Accounts, region.Accounts...)
	}
	for _, m := range r.d.Members() {
		if m.IsCompanion() {
			continue
		}
		_, hasRecords, err := m.Replication(ctx)
		if err != nil {
			return config, nil, err
		}
		if service, err := r.carelessService(m, hasRecords, config.Accounts); err != nil {
			leftOut = append(leftOut, fmt.Sprintf("%s is left out: %v", cmp.Or(m.Name, "the participant"), err))
		} else {
			config.Services = append(config.Services, service)
		}
	}
	return config, leftOut, nil
}

func (r *running) carelessService(m *proc.Member, hasRecords bool, accounts []string) (careless.Service, error) {
	s := careless.Service{Name: m.Registered, Debit: branchName(m.Pay), Credit: branchName(m.Receive), AccountField: m.Account, Balances: m.Balances, URLs: map[string]string{}}
	switch {
	case !hasRecords:
		return s, errors.New("the commit checks protect only sidecars and replicated accounts from a client's mistakes")
	case !m.HasBalance():
		return s, errors.New("it has no balance")
	case s.Debit == "" || s.Credit == "":
		return s, errors.New("the paths of pay and receive are not /NAME/try, /NAME/confirm and /NAME/cancel")
	case m.Replicated != nil:
		s.Held = m.Replicated.Held
	}
	for i, region := range r.d.Regions {
		s.URLs[region.Name] = m.URLs[i]
	}
	for _, account := range accounts {
		if err := s.Learn(account, r.d.PayloadOf(m.Participant, m.Payload, account, 1, 0), r.d.PayloadOf(m.Participant, m.Payload, account, 2, 0)); err != nil {
			return s, err
		}
	}
	return s, nil
}

// branchName returns "" unless the paths are a name's /try, /confirm and /cancel.
func branchName(b proc.Branch) string {
	base := strings.TrimSuffix(b.Try, "/try")
	if b != (proc.Branch{Try: base + "/try", Confirm: base + "/confirm", Cancel: base + "/cancel"}) {
		return ""
	}
	return strings.TrimPrefix(base, "/")
}
