// Package protocol defines the participant protocol: its routes, the messages that several packages read, the addresses of a
// branch's operations, and the client for its routes.
//
// Branch calls are not made here. The engine sends those of open transactions, and package posting those of decided ones.
package protocol

import (
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// The routes, relative to a participant's endpoint. Packages history, plans and storecheck define one more each.
const (
	Adopt          = "/lockstep/adopt"
	AllDefinitions = "/lockstep/definitions/all"
	Audit          = "/lockstep/audit"
	Batch          = "/lockstep/v1/batch"
	Blocks         = "/lockstep/blocks"
	Check          = "/lockstep/check"
	Cleaned        = "/lockstep/cleaned"
	Confirmable    = "/lockstep/confirmable"
	Definitions    = "/lockstep/definitions"
	Strictness     = "/lockstep/definitions/mode"
	Delivered      = "/lockstep/delivered"
	Effects        = "/lockstep/effects"
	Fence          = "/lockstep/fence"
	Format         = "/lockstep/format"
	Health         = "/lockstep/health"
	Holds          = "/lockstep/holds"
	Homes          = "/lockstep/homes"
	Inspect        = "/lockstep/inspect"
	Mend           = "/lockstep/mend"
	Policy         = "/lockstep/policy"
	Probe          = "/lockstep/probe"
	Read           = "/lockstep/read"
	Refuse         = "/lockstep/refuse"
	Release        = "/lockstep/release"
	Released       = "/lockstep/released"
	Reopen         = "/lockstep/reopen"
	Repair         = "/lockstep/repair"
	Replay         = "/lockstep/replay"
	Restore        = "/lockstep/restore"
	Risk           = "/lockstep/risk"
	Settle         = "/lockstep/settle"
	State          = "/lockstep/state"
	Tries          = "/lockstep/tries"
	Unheld         = "/lockstep/unheld"
	Unposted       = "/lockstep/unposted"
	Unusable       = "/lockstep/unusable"
)

// Trait is a property of a route.
type Trait int

const (
	// PerDatabase routes are served once for each of a participant's databases.
	PerDatabase Trait = 1 << iota
	// OverGRPC routes are also served to a coordinator that has only a gRPC endpoint.
	OverGRPC
	// DuringRecovery routes do not depend on what a database has lost, so any coordinator may use them while it is recovered.
	DuringRecovery
)

var table = []struct {
	route  string
	traits Trait
}{
	{Definitions, PerDatabase | DuringRecovery},
	{Strictness, PerDatabase | DuringRecovery},
	{AllDefinitions, PerDatabase},
	{Delivered, PerDatabase},
	{Blocks, PerDatabase},
	{Unusable, PerDatabase},
	{Audit, PerDatabase},
	{Repair, PerDatabase},
	{Reopen, PerDatabase},
	{Format, PerDatabase | DuringRecovery},
	{Health, PerDatabase},
	{history.Path, PerDatabase},
	{storecheck.Path, PerDatabase | OverGRPC},
	{Probe, PerDatabase | OverGRPC},
	{State, PerDatabase | DuringRecovery},
	{Homes, PerDatabase | DuringRecovery},
	{Release, PerDatabase},
	{Released, PerDatabase},
	{Adopt, PerDatabase},
	{Refuse, PerDatabase},
	{Inspect, PerDatabase | OverGRPC},
	{Confirmable, PerDatabase},
	{Check, PerDatabase},
	{Unposted, PerDatabase},
	{Unheld, PerDatabase},
	{Cleaned, PerDatabase},
	{Mend, PerDatabase},
	{Tries, PerDatabase | OverGRPC},
	{Fence, PerDatabase | OverGRPC | DuringRecovery},
	{Risk, PerDatabase | DuringRecovery},
	{Settle, PerDatabase},
	{Effects, PerDatabase},
	{Restore, PerDatabase},
	{Holds, PerDatabase},
	{Policy, PerDatabase},
	{Batch, 0},
	{Read, 0},
	{Replay, 0},
	{plans.Path, 0},
}

// Routes returns the routes that have all the given traits. Routes(0) returns every route.
func Routes(traits Trait) (routes []string) {
	for _, row := range table {
		if row.traits&traits == traits {
			routes = append(routes, row.route)
		}
	}
	return routes
}
