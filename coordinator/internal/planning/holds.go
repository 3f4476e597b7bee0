package planning

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file asks the homes of a transaction's accounts for its holds, and judges their answers.

// home is a database that will get some of a transaction's confirms.
type home struct {
	participant, region, endpoint string
	// branches are indexes into the transaction's, in the order of query.Branches.
	branches []int
	query    protocol.CommitQuery
	answer   protocol.CommitAnswer
	err      error
}

// checkCommit returns an unconfirmableError, or another error if it cannot tell yet.
func (p *Planner) checkCommit(ctx context.Context, table *registry.Table, s *txn.State) error {
	if err := checkVersions(table, s.Branches); err != nil {
		return unconfirmableError{err}
	}
	for i := range s.Branches { // An older coordinator may have stored them, or one that did not know their participant yet.
		if err := p.checkStoredAddresses(ctx, table, &s.Branches[i]); err != nil {
			return err
		}
	}
	owners := p.Owners()
	homes := homesOf(table, owners, s)
	var all sync.WaitGroup
	for _, h := range homes {
		all.Go(func() { h.answer, h.err = p.askHome(ctx, h) })
	}
	all.Wait()
	return judgeHolds(s, homes, owners[slot.Of(string(s.Gid))].Forced())
}

func (p *Planner) checkStoredAddresses(ctx context.Context, table *registry.Table, b *txn.Branch) error {
	if err := (urlRules{table: table, mode: txn.ModeTCC, clientTries: true}).check(b); err != nil {
		return unconfirmable(b.ID, err)
	}
	if err := requireRegistered(table, b); err != nil {
		return err
	}
	err := p.checkAlias(ctx, table, b)
	_, isAlias := errors.AsType[aliasError](err)
	switch {
	case isAlias:
		return unconfirmable(b.ID, err)
	case err != nil && protocol.Sibling(b.Confirm, protocol.OpConfirm, protocol.OpCancel) == b.Cancel: // Other addresses are not the SDK's.
		return fmt.Errorf("branch %q: %w", string(b.ID), err)
	}
	return nil
}

func homesOf(table *registry.Table, owners *slot.Map, s *txn.State) (homes []*home) {
	for i := range s.Branches {
		b := &s.Branches[i]
		participant, path := table.Split(b.Confirm)
		if b.Message || !isReplicated(participant) {
			continue
		}
		n := table.AccountSlot(b.Confirm, b.Account, b.Payload, slot.Of(string(s.Gid)))
		region := owners[n].Region
		endpoint := participant.DatabaseOf(n).Endpoints[region]
		at := slices.IndexFunc(homes, func(h *home) bool { return h.participant == participant.Name && h.endpoint == endpoint })
		if at < 0 {
			at = len(homes)
			homes = append(homes, &home{participant: participant.Name, region: region, endpoint: endpoint, query: protocol.CommitQuery{Gid: string(s.Gid)}})
		}
		h := homes[at]
		h.branches = append(h.branches, i)
		h.query.Branches = append(h.query.Branches, protocol.QueriedBranch{ID: string(b.ID), Path: path, Payload: b.Payload, Slot: n})
	}
	return homes
}

func (p *Planner) askHome(ctx context.Context, h *home) (answer protocol.CommitAnswer, _ error) {
	if !registry.IsHTTP(h.endpoint) {
		return answer, errors.New("it has no HTTP endpoint")
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client := protocol.Client{HTTP: p.HTTP, Endpoint: h.endpoint, MaxBytes: maxAnswerBytes}
	err := client.Post(ctx, protocol.Confirmable, h.query, &answer)
	if isUnserved(err) {
		return p.askOlderHome(ctx, client, h)
	}
	if err == nil && len(answer.Branches) != len(h.branches) {
		err = fmt.Errorf("it has answered for %d of %d branches", len(answer.Branches), len(h.branches))
	}
	return answer, err
}

func isUnserved(err error) bool {
	return protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented)
}

// askOlderHome reads the barrier of a participant that cannot compare holds. It shows whether a try has succeeded, but not its payload.
func (p *Planner) askOlderHome(ctx context.Context, client protocol.Client, h *home) (answer protocol.CommitAnswer, _ error) {
	if _, wasWarned := p.warned.LoadOrStore(h.participant, true); !wasWarned {
		p.Log.Warn("a replicated participant does not serve "+protocol.Confirmable+", so commits cannot compare its holds with their branches; upgrade it", "participant", h.participant)
	}
	keys := make([]protocol.BranchKey, len(h.branches))
	for i, b := range h.query.Branches {
		keys[i] = protocol.BranchKey{Gid: h.query.Gid, Branch: b.ID}
		answer.Branches = append(answer.Branches, protocol.HoldReport{Verdict: protocol.HoldMatches})
	}
	found, err := client.Inspect(ctx, keys)
	if isUnserved(err) {
		return answer, nil
	}
	for i, in := range found {
		if in.Posted() {
			answer.Branches[i].Verdict = protocol.HoldPosted
		} else if !in.Tried() || in.Cancelled() {
			answer.Branches[i] = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: "it has no successful try"}
		}
	}
	return answer, err
}

// judgeHolds decides a commit from the answers of its homes. mayRepeatLost means that a failed region may have committed the same gid.
//
// Outside that case, a posted branch belongs to an earlier transaction with this gid. Its confirm would change nothing,
// while the other branches were posted. It may also belong to a concurrent copy of the commit, whose decision then stands.
func judgeHolds(s *txn.State, homes []*home, mayRepeatLost bool) error {
	var unknown error
	branches := slices.Clone(s.Branches)
	for _, h := range homes {
		if h.err != nil {
			unknown = cmp.Or(unknown, fmt.Errorf("branch %q: %s in %s: %w", h.query.Branches[0].ID, h.participant, h.region, h.err))
			continue
		}
		for n, report := range h.answer.Branches {
			b := &branches[h.branches[n]]
			switch {
			case report.Verdict == protocol.HoldMatches, report.Verdict == protocol.HoldPosted && mayRepeatLost:
				b.Report = txn.Report{Participant: h.participant, Changes: report.Changes}
			case report.Verdict == protocol.HoldPosted:
				return unconfirmable(b.ID, "an earlier transaction with this gid has posted it")
			case report.Verdict == protocol.HoldMissing:
				return unconfirmable(b.ID, report.Detail)
			default:
				unknown = cmp.Or(unknown, fmt.Errorf("branch %q: %s in %s: %s", string(b.ID), h.participant, h.region, report.Detail))
			}
		}
		for _, id := range h.answer.Held {
			if !slices.ContainsFunc(branches, func(b txn.Branch) bool { return string(b.ID) == id }) {
				return unconfirmable(txn.BranchID(id), "it was tried, but never registered")
			}
		}
	}
	if unknown != nil {
		return unknown
	}
	if why := txn.Imbalance(branches); why != "" {
		return unconfirmableError{errors.New(why)}
	}
	return nil
}
