package planning

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file checks the URLs of a planned branch. Its plan covers the try, the confirm and the cancel of one named branch.
// With any other URLs, the transaction could commit although that confirm can never be posted.

func makesPlans(p *registry.Participant) bool { return p != nil && p.Can != nil && p.Can.Plans }

// checkURLs passes a branch that involves no participant with plans. Its result depends on no application, so a refusal is final.
// It also sets hasUnregistered, which saves a second lookup of each URL.
func (s *submission) checkURLs(table *registry.Table, b *txn.Branch) error {
	type call struct{ op, url string }
	calls := []call{{"confirm", b.Confirm}, {"cancel", b.Cancel}}
	if !s.clientTries {
		calls = append(calls, call{"try", b.Try})
	}
	planned := slices.IndexFunc(calls, func(c call) bool {
		p, _ := splitURL(table, c.url)
		s.hasUnregistered = s.hasUnregistered || isUnregistered(c.url, p)
		return makesPlans(p)
	})
	if planned < 0 {
		return nil
	}
	participant, path := splitURL(table, calls[planned].url)
	name := path[:max(strings.LastIndexByte(path, '/'), 0)]
	for _, c := range calls {
		if p, path := splitURL(table, c.url); p == nil || p.Name != participant.Name || path != name+"/"+c.op {
			return fmt.Errorf("its %s URL must be %s%s%s/%s, because every branch of %s needs its own try, confirm and cancel",
				c.op, registry.Scheme, participant.Name, name, c.op, participant.Name)
		}
	}
	return nil
}

// splitURL leaves out the query.
func splitURL(table *registry.Table, url string) (_ *registry.Participant, path string) {
	p, rest := table.Split(url)
	path, _, _ = strings.Cut(rest, "?")
	return p, path
}
