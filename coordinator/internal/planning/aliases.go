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

// possibleEndpoints is registry.Table.PossibleEndpoints, but also for the gRPC address of a confirm.
func possibleEndpoints(table *registry.Table, address string) []string {
	if u, err := url.Parse(address); err == nil && (u.Scheme == "http" || u.Scheme == "https") {
		return table.PossibleEndpoints(address)
	}
	isSDKMethod := protocol.Sibling(address, protocol.OpConfirm, protocol.OpCancel) != ""
	if service := strings.LastIndexByte(address[:max(strings.LastIndexByte(address, '/'), 0)], '/'); isSDKMethod && service > 0 {
		return []string{address[:service]}
	}
	return nil
}

// hasSDKAddress reports whether the confirm or the cancel is named as the SDK names them. The other one may be misspelled.
func hasSDKAddress(b *txn.Branch) bool {
	return slices.ContainsFunc([]string{protocol.OpConfirm, protocol.OpCancel}, func(op string) bool {
		return protocol.Sibling(b.Confirm, op, op) != "" || protocol.Sibling(b.Cancel, op, op) != ""
	})
}
