package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/requests"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file checks a topology's requests and invariants, and connects the requests to the running participants.

// serialOffset keeps generated numbers clear of the accounts' numbers.
const serialOffset = 10_000

// Invariant is a query that must return no row from a participant's database.
type Invariant struct {
	Name string `yaml:"name" json:"name"`
	SQL  string `yaml:"sql" json:"sql"`
}

// resolveRequests names the participant of every branch, and marks the participants that requests use.
func resolveRequests(all []Participant) {
	if len(all) == 1 && len(all[0].Requests) > 0 {
		all[0].Name = cmp.Or(all[0].Name, "participant")
	}
	used := map[string]bool{}
	for _, p := range all {
		for _, request := range p.Requests {
			used[p.Name] = true
			for i := range request.Branches {
				b := &request.Branches[i]
				b.Participant = cmp.Or(b.Participant, p.Name)
				used[b.Participant] = true
			}
		}
	}
	for i := range all {
		all[i].InRequests = used[all[i].Name]
	}
}

// RequestSet returns the requests of all participants.
func (p *Participant) RequestSet() (*requests.Set, error) {
	var list []requests.Request
	var errs []error
	names := map[string]bool{}
	for _, one := range p.all() {
		for i, request := range one.Requests {
			errs = append(errs, claimName(fmt.Sprintf("participant.requests[%d].name", i), request.Name, names))
			for n := range request.Branches {
				errs = append(errs, p.validRequestBranch(fmt.Sprintf("request %s: branches[%d].", request.Name, n), &request.Branches[n]))
			}
			list = append(list, request)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	var sampleAccounts []string
	template, first := p.idTemplate()
	for n := range 2 * AccountsPer {
		sampleAccounts = append(sampleAccounts, fillID(cmp.Or(template, "acct{n}"), first+n))
	}
	set, err := requests.Compile(list, sampleAccounts)
	if err == nil && set.UsesAccounts() && !slices.ContainsFunc(p.all(), (*Participant).opensRequestAccounts) {
		return nil, errors.New("a request has a value account, which requires open_path and open; for rows that a request inserts, use serial or uuid")
	}
	return set, err
}

func (p *Participant) validRequestBranch(key string, b *requests.Branch) error {
	try, confirm, cancel := b.Paths()
	err := errors.Join(claimName(key+"name", b.Name, map[string]bool{}), validPath(key+"try", try), validPath(key+"confirm", confirm), validPath(key+"cancel", cancel))
	isCalled := func(one *Participant) bool { return one.Name == b.Participant && !one.IsCompanion() }
	if !slices.ContainsFunc(p.all(), isCalled) {
		err = errors.Join(err, fmt.Errorf("%sparticipant: no participant has the name %q", key, b.Participant))
	}
	return err
}

func (p *Participant) validInvariants() error {
	var errs []error
	names := map[string]bool{}
	for i, invariant := range p.Invariants {
		key := fmt.Sprintf("participant.invariants[%d].", i)
		if strings.TrimSpace(invariant.Name) == "" || names[invariant.Name] {
			errs = append(errs, fmt.Errorf("%sname: %q is empty or already in use", key, invariant.Name))
		}
		names[invariant.Name] = true
		if strings.TrimSpace(invariant.SQL) == "" {
			errs = append(errs, fmt.Errorf("%ssql: a query is required", key))
		}
	}
	if len(p.Invariants) > 0 && !p.getsDatabase() {
		errs = append(errs, errors.New("participant.invariants: they run on the database that the suite creates, so pass that to the participant with {db} or a similar placeholder"))
	}
	return errors.Join(errs...)
}

func (p *Participant) getsDatabase() bool {
	words := strings.Join(slices.AppendSeq(slices.Concat(p.Command, p.Application), maps.Values(p.Env)), " ")
	return strings.Contains(words, "{db") || strings.Contains(words, "{jdbc_url}")
}

// OpensAccounts is false for a participant whose rows come only from requests.
func (p *Participant) OpensAccounts() bool {
	return p.HasBalance() || len(p.Branches) > 0 || p.OpenPath+p.Open != ""
}

func (p *Participant) opensRequestAccounts() bool { return p.InRequests && p.OpensAccounts() }

// AccountOf returns the account that a coordinator finds in a payload, or "".
func (p *Participant) AccountOf(payload []byte) string {
	table := registry.NewTable([]registry.Participant{{Name: "sample", AccountField: p.Account}})
	return table.Account(registry.Scheme+"sample", "", payload)
}

// FirstSerial returns the lowest number that requests may generate.
func (p *Participant) FirstSerial() int64 {
	_, first := p.idTemplate()
	return int64(first) + serialOffset
}

// OpenRequestAccounts opens Deployment.RequestAccounts. They are apart from the transfers' accounts, whose balances the suite must be able to predict.
func (d *Deployment) OpenRequestAccounts(ctx context.Context) error {
	homes, err := d.pickAccounts("app", func(id string, _ int) error {
		for _, m := range d.Members() {
			if !m.opensRequestAccounts() {
				continue
			}
			if err := d.OpenAt(ctx, m, id, Deposit); err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
		}
		return nil
	})
	d.RequestAccounts = slices.Concat(homes[0], homes[1])
	return err
}
