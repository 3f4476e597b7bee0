package planning

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file checks the URLs of a branch at a replicated participant, or at one that makes plans.
//
// They must be the try, the confirm and the cancel of one named branch, for one account. A try that succeeds then proves that
// the confirm exists, and that it has a hold. With any other URLs, the transaction could commit although a confirm can never be posted.

func makesPlans(p *registry.Participant) bool { return p != nil && p.Can != nil && p.Can.Plans }

// isReplicated leaves out a participant with a gRPC endpoint, at which no apply can be sent.
func isReplicated(p *registry.Participant) bool {
	if p == nil || p.EffectivePlacement() != registry.Replicated {
		return false
	}
	for _, endpoint := range p.Endpoints {
		if !registry.IsHTTP(endpoint) {
			return false
		}
	}
	return true
}

// urlRules are the rules for the branches of one request.
type urlRules struct {
	table *registry.Table
	mode  txn.Mode
	// clientTries means that the branches have no try URL, because the client sends the tries.
	clientTries bool
	// onlyPlanned limits the rules to participants that make plans.
	onlyPlanned bool
	// allowNoTry admits a branch without a try, unless its participant makes plans.
	allowNoTry bool
	// isStrict refuses every step of a saga or of XA at a replicated participant, and not only those at a TCC branch's URLs.
	isStrict bool
}

func (r urlRules) covers(p *registry.Participant) bool {
	return makesPlans(p) || !r.onlyPlanned && isReplicated(p)
}

// check depends on nothing but the registry and the branch.
func (r urlRules) check(b *txn.Branch) error {
	if r.mode != txn.ModeTCC || b.Message {
		return r.checkOtherCalls(b)
	}
	type call struct{ op, url string }
	calls := []call{{protocol.OpConfirm, b.Confirm}, {protocol.OpCancel, b.Cancel}}
	if b.Try != "" {
		calls = append(calls, call{protocol.OpTry, b.Try})
	}
	covered := slices.IndexFunc(calls, func(c call) bool {
		p, _ := r.table.Split(c.url)
		return r.covers(p)
	})
	if covered < 0 {
		return nil
	}
	participant, first := splitURL(r.table, calls[covered].url)
	if b.Try == "" && !r.clientTries && r.needsTry(participant) {
		calls = append(calls, call{protocol.OpTry, ""})
	}
	name := first[:max(strings.LastIndexByte(first, '/'), 0)]
	for _, c := range calls {
		if p, found := splitURL(r.table, c.url); p == nil || p.Name != participant.Name || found != name+"/"+c.op {
			return fmt.Errorf("its %s URL must be %s%s%s/%s, because every branch of %s needs its own try, confirm and cancel",
				c.op, registry.Scheme, participant.Name, name, c.op, participant.Name)
		}
	}
	for _, c := range calls[1:] {
		if hasQuery := strings.Contains(c.url, "?") || strings.Contains(b.Confirm, "?"); hasQuery && r.table.Account(c.url, b.Account, b.Payload) != r.table.Account(b.Confirm, b.Account, b.Payload) {
			return fmt.Errorf("its %s URL and its confirm URL name different accounts", c.op)
		}
	}
	return nil
}

// needsTry is true for a participant that ends holds by name, because its confirm does nothing else.
func (r urlRules) needsTry(p *registry.Participant) bool {
	return makesPlans(p) || !r.allowNoTry && p.Can != nil && p.Can.Settle
}

// checkOtherCalls refuses a message, or a step of a saga or of XA, that would reach an operation of a TCC branch.
func (r urlRules) checkOtherCalls(b *txn.Branch) error {
	tccOps := []string{protocol.OpTry, protocol.OpConfirm, protocol.OpCancel, protocol.OpApply, protocol.OpHold}
	for _, url := range []string{b.Try, b.Confirm, b.Cancel} {
		p, found := splitURL(r.table, url)
		isTCCOperation := r.covers(p) && slices.Contains(tccOps, path.Base(found))
		if isStep := r.mode == txn.ModeSaga || r.mode == txn.ModeXA; isStep && isReplicated(p) && (r.isStrict || isTCCOperation) {
			return fmt.Errorf("%s has replicated accounts, and their replicas would lack the effect of a saga or XA step; use TCC with a try, a confirm and a cancel", p.Name)
		}
		if isTCCOperation {
			return fmt.Errorf("%s%s%s belongs to a TCC branch, which needs its own try, confirm and cancel", registry.Scheme, p.Name, found)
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
