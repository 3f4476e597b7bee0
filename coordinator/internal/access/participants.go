package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Participants decides which tenants may use which participants.
type Participants struct {
	// Table returns nil until the registry has been read.
	Table func() *registry.Table
	// RegisteredOnly refuses URLs that belong to no participant.
	RegisteredOnly bool
}

// ParseParticipants reads entries of the form URL=TENANT.
func ParseParticipants(entries []string) (*registry.Table, error) {
	var list []registry.Participant
	for _, entry := range entries {
		at := strings.LastIndexByte(entry, '=')
		url, tenant := entry[:max(at, 0)], entry[at+1:]
		p := registry.Participant{Name: "local", Endpoints: map[string]string{"local": url}, Tenants: []string{tenant}}
		if err := p.Check([]string{"local"}); err != nil {
			return nil, fmt.Errorf("%q is not URL=TENANT: %w", entry, err)
		}
		p.Name = maskURL(strings.TrimSuffix(url, "/"))
		if i := slices.IndexFunc(list, func(other registry.Participant) bool { return other.Name == p.Name }); i >= 0 {
			list[i].Tenants = append(list[i].Tenants, tenant)
		} else {
			list = append(list, p)
		}
	}
	return registry.NewTable(list), nil
}

// admit checks every URL that a request adds to a transaction. Later calls are not checked, so that an admitted transaction
// finishes even if its tenant loses access.
func (p Participants) admit(tenant string, req engine.Request) error {
	var spec txn.Spec
	switch e := req.Event.(type) {
	case txn.Prepare:
		spec = e.Spec
	case txn.Submit:
		spec = e.Spec
	case txn.Execute:
		spec = e.Spec
	case txn.Register:
		spec.Branches = []txn.Branch{e.Branch}
	}
	if len(spec.Branches) == 0 && spec.QueryURL == "" && len(spec.Opt.Headers) == 0 {
		return nil
	}
	table := p.Table()
	if table == nil {
		return fmt.Errorf("%w: the participants have not been read from the arbiter yet", engine.ErrUnavailable)
	}
	if err := p.check(table, tenant, &spec); err != nil {
		return &txn.Error{Code: txn.CodeForbidden, Gid: req.Gid, Text: err.Error() + ". This request changed nothing; if it is a retry, query the transaction for its outcome"}
	}
	return nil
}

func (p Participants) check(table *registry.Table, tenant string, spec *txn.Spec) error {
	for name := range spec.Opt.Headers {
		if p.RegisteredOnly && strings.EqualFold(name, "Host") {
			return fmt.Errorf("the branch header %s could select another participant, and --registered-only is set", name)
		}
	}
	for i := range spec.Branches {
		b := &spec.Branches[i]
		for _, url := range [...]string{b.Try, b.Confirm, b.Cancel} {
			if err := table.Admit(tenant, url, p.RegisteredOnly); err != nil {
				return fmt.Errorf("branch %q: %w", b.ID, err)
			}
		}
	}
	return table.Admit(tenant, spec.QueryURL, p.RegisteredOnly)
}

// ParseDatabases reads entries of the form NAME=URL: the participants whose databases a region without an arbiter checks.
func ParseDatabases(region string, entries []string) (*registry.Table, error) {
	var list []registry.Participant
	for _, entry := range entries {
		name, url, _ := strings.Cut(entry, "=")
		p := registry.Participant{Name: name, Endpoints: map[string]string{region: url}, Placement: registry.Shared}
		p.Can = &registry.Capabilities{Fenced: true, Tries: true, Settle: true}
		if err := p.Check([]string{region}); err != nil {
			return nil, fmt.Errorf("%q is not NAME=URL: %w", MaskURLs(entry), err)
		}
		if slices.ContainsFunc(list, func(other registry.Participant) bool { return other.Name == name }) {
			return nil, fmt.Errorf("the name %s is given twice; give each address of a participant its own name", name)
		}
		list = append(list, p)
	}
	return registry.NewTable(list), nil
}
