package planning

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file finds branches that reach a replicated database under an address that is not registered, such as another host name.
//
// That database refuses the coordinator's calls for them, so an Execute fails at its try. A client's own try looks like any
// other, so its transaction must be stopped before a commit whose confirm would be refused.

// aliasError is final: the branch would never be replicated.
type aliasError struct{ host string }

func (e aliasError) Error() string {
	return fmt.Sprintf("%s is a replicated participant, but not under this address, so the branch would not be replicated; use %sNAME/BRANCH/confirm", e.host, registry.Scheme)
}

// checkAlias returns an aliasError, or another error if the host has never answered.
func (p *Planner) checkAlias(ctx context.Context, table *registry.Table, b *txn.Branch) error {
	if participant, _ := table.Split(b.Confirm); participant != nil || b.Message || b.Confirm == "" || strings.HasPrefix(b.Confirm, registry.Scheme) {
		return nil
	}
	for _, endpoint := range possibleEndpoints(table, b.Confirm) {
		switch isAlias, err := p.IsReplicated(ctx, endpoint); {
		case err != nil:
			return fmt.Errorf("%s has not said whether it is a replicated participant: %w", text.Host(b.Confirm), err)
		case isAlias:
			return aliasError{text.Host(b.Confirm)}
		}
	}
	return nil
}

// possibleEndpoints returns the root of an address, and its prefixes that have the path of a replicated participant's endpoint.
func possibleEndpoints(table *registry.Table, address string) []string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" {
		isSDKMethod := protocol.Sibling(address, protocol.OpConfirm, protocol.OpCancel) != ""
		if service := strings.LastIndexByte(address[:max(strings.LastIndexByte(address, '/'), 0)], '/'); isSDKMethod && service > 0 {
			return []string{address[:service]}
		}
		return nil
	}
	root := (&url.URL{Scheme: u.Scheme, User: u.User, Host: u.Host}).String()
	endpoints := []string{root}
	for _, participant := range table.Replicated() {
		for _, endpoint := range participant.Endpoints {
			if e, err := url.Parse(strings.TrimSuffix(endpoint, "/")); err == nil && strings.HasPrefix(u.Path, e.Path+"/") && !slices.Contains(endpoints, root+e.Path) {
				endpoints = append(endpoints, root+e.Path)
			}
		}
	}
	return endpoints
}
