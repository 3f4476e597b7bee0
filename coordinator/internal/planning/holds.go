package planning

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file asks the homes of a transaction's accounts for its holds, and judges their answers.

// otherDatabasesPatience limits what a silent region adds to a commit that has no branch there.
const otherDatabasesPatience = time.Second

// home is a database that will get some of a transaction's confirms.
type home struct {
	participant      *registry.Participant
	region, endpoint string
	// branches are indexes into the transaction's, in the order of query.Branches.
	branches []int
	query    protocol.CommitQuery
	answer   protocol.CommitAnswer
	err      error
	// isOptional means that a comparison goes on without its answer.
	isOptional bool
}

// checkCommit returns an unconfirmableError, or another error if it cannot tell yet. See txn.BalancedLabel for isBalanced.
func (p *Planner) checkCommit(ctx context.Context, table *registry.Table, s *txn.State) (isBalanced bool, _ error) {
	if err := checkVersions(table, s.Branches); err != nil {
		return false, unconfirmableError{err}
	}
	for i := range s.Branches { // An older coordinator may have stored them, or one that did not know their participant yet.
		if err := p.checkStoredAddresses(ctx, table, &s.Branches[i]); err != nil {
			return false, err
		}
	}
	owners := p.Owners()
	homes := homesOf(table, owners, s)
	p.askHomes(ctx, homes)
	owner := owners[slot.Of(string(s.Gid))]
	mayRepeatLost := owner.Lost != 0 || owner.Seal != nil
	if err := judgeHolds(s, homes, mayRepeatLost); err != nil {
		return false, err
	}
	others := otherDatabases(table, owners, homes)
	ctx, cancel := context.WithTimeout(ctx, otherDatabasesPatience)
	defer cancel()
	p.askHomes(ctx, others)
	for _, h := range others {
		if h.err != nil { // No branch is there, so it must not stop the commit.
			p.warnOfSkipped(h, h.err, "clients' transactions commit without a check for unregistered holds at this database; declare a conserved quantity, which makes that check unnecessary")
		}
	}
	return allReportChanges(s, homes), judgeHolds(s, slices.Concat(homes, slices.DeleteFunc(others, func(h *home) bool { return h.err != nil })), mayRepeatLost)
}

// allReportChanges reports whether every branch but the messages belongs to a service that declares a conserved quantity.
func allReportChanges(s *txn.State, homes []*home) bool {
	reported := map[int]bool{}
	for _, h := range homes {
		for n, report := range h.answer.Branches {
			reported[h.branches[n]] = report.Changes != ""
		}
	}
	for i := range s.Branches {
		if !reported[i] && !s.Branches[i].Message {
			return false
		}
	}
	return len(reported) > 0
}

func (p *Planner) askHomes(ctx context.Context, homes []*home) {
	var all sync.WaitGroup
	for _, h := range homes {
		all.Go(func() { h.answer, h.err = p.askHome(ctx, h) })
	}
	all.Wait()
}

// otherDatabases returns those that may hold a debit which the client has tried and not registered. Its credit would commit alone.
// That is impossible if the service declares a quantity, or makes plans and so refuses such a try.
func otherDatabases(table *registry.Table, owners *slot.Map, homes []*home) (others []*home) {
	for _, h := range homes {
		if len(h.answer.Held) == 0 || h.answer.Branches[0].Changes != "" || makesPlans(h.participant) {
			continue
		}
		for _, database := range table.Named(h.participant.Name).Databases() {
			for region, endpoint := range database.Endpoints {
				isAsked := slices.ContainsFunc(slices.Concat(homes, others), func(other *home) bool { return other.endpoint == endpoint })
				if !isAsked && hasHomes(owners, region) {
					others = append(others, &home{participant: h.participant, region: region, endpoint: endpoint, query: protocol.CommitQuery{Gid: h.query.Gid, Branches: []protocol.QueriedBranch{}}})
				}
			}
		}
	}
	return others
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
	case err != nil && hasSDKAddress(b):
		return fmt.Errorf("branch %q: %w", string(b.ID), err)
	}
	return nil
}

// queried returns branch i as its databases are asked about it. The participant is nil unless the branch is replicated.
func queried(table *registry.Table, s *txn.State, i int) (*registry.Participant, protocol.QueriedBranch) {
	b := &s.Branches[i]
	participant, path := table.Split(b.Confirm)
	if b.Message || !isReplicated(participant) {
		return nil, protocol.QueriedBranch{}
	}
	n := table.AccountSlot(b.Confirm, b.Account, b.Payload, slot.Of(string(s.Gid)))
	return participant, protocol.QueriedBranch{ID: string(b.ID), Path: path, Payload: b.Payload, Slot: n}
}

func homesOf(table *registry.Table, owners *slot.Map, s *txn.State) (homes []*home) {
	for i := range s.Branches {
		participant, b := queried(table, s, i)
		if participant == nil {
			continue
		}
		region := owners[b.Slot].Region
		endpoint := participant.DatabaseOf(b.Slot).Endpoints[region]
		at := slices.IndexFunc(homes, func(h *home) bool { return h.participant.Name == participant.Name && h.endpoint == endpoint })
		if at < 0 {
			at = len(homes)
			homes = append(homes, &home{participant: participant, region: region, endpoint: endpoint, query: protocol.CommitQuery{Gid: string(s.Gid)}})
		}
		h := homes[at]
		h.branches = append(h.branches, i)
		h.query.Branches = append(h.query.Branches, b)
	}
	return homes
}

func (p *Planner) askHome(ctx context.Context, h *home) (answer protocol.CommitAnswer, _ error) {
	if h.endpoint == "" {
		return answer, errors.New("it has no endpoint there")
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
func (p *Planner) askOlderHome(ctx context.Context, client protocol.Client, h *home) (protocol.CommitAnswer, error) {
	if _, wasWarned := p.warned.LoadOrStore(h.participant.Name, true); !wasWarned {
		p.Log.Warn("a replicated participant does not serve "+protocol.Confirmable+", so commits cannot compare its holds with their branches; upgrade it", "participant", h.participant.Name)
	}
	answer, err := inspectTries(ctx, client, h)
	isMissing := func(report protocol.HoldReport) bool { return report.Verdict == protocol.HoldMissing }
	if err != nil || !slices.ContainsFunc(answer.Branches, isMissing) {
		return answer, err
	}
	// A try arrives with its account's slot, and its row then stays. Only a read after that arrival shows that it is missing.
	if err := requireArrived(ctx, client, h); err != nil {
		return answer, err
	}
	return inspectTries(ctx, client, h)
}

// requireArrived fails if a database says that it is not the home of a queried branch's account.
func requireArrived(ctx context.Context, client protocol.Client, h *home) error {
	var fences []struct {
		Slot int
		Here bool
	}
	if err := client.Get(ctx, protocol.State, &fences); err != nil && !isUnserved(err) {
		return fmt.Errorf("read which accounts have their home there: %w", err)
	}
	for _, fence := range fences {
		isQueried := slices.ContainsFunc(h.query.Branches, func(b protocol.QueriedBranch) bool { return b.Slot == fence.Slot })
		if isQueried && !fence.Here {
			return fmt.Errorf("the accounts of slot %d have not arrived", fence.Slot)
		}
	}
	return nil
}

func inspectTries(ctx context.Context, client protocol.Client, h *home) (answer protocol.CommitAnswer, _ error) {
	keys := make([]protocol.BranchKey, len(h.branches))
	for i, b := range h.query.Branches {
		keys[i] = protocol.BranchKey{Gid: h.query.Gid, Branch: b.ID}
		answer.Branches = append(answer.Branches, protocol.HoldReport{Verdict: protocol.HoldMatches})
	}
	found, err := client.Inspect(ctx, keys)
	if mustServeIt := h.participant.Can != nil && h.participant.Can.Tries; isUnserved(err) && !mustServeIt {
		return answer, nil
	}
	for i, in := range found {
		if in.Posted() {
			answer.Branches[i].Verdict = protocol.HoldPosted
			answer.AnyPosted, answer.Posted = true, append(answer.Posted, keys[i].Branch)
		} else if !in.Tried() || in.Cancelled() {
			answer.Branches[i] = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: "it has no successful try"}
		}
	}
	return answer, err
}

// judgeHolds decides a commit from the answers of its homes. mayRepeatLost means that the slot has moved, so a failed region may have committed the same gid.
//
// Outside that case, a posted branch belongs to an earlier transaction with this gid. Its confirm would change nothing,
// while the other branches were posted. It may also belong to a concurrent copy of the commit, whose decision then stands.
func judgeHolds(s *txn.State, homes []*home, mayRepeatLost bool) error {
	err := judgeReports(s, homes, mayRepeatLost)
	isPartlyPosted := mayRepeatLost && slices.ContainsFunc(homes, func(h *home) bool {
		return slices.ContainsFunc(h.answer.Branches, func(report protocol.HoldReport) bool { return report.Verdict == protocol.HoldPosted })
	})
	if _, mustAbort := errors.AsType[unconfirmableError](err); mustAbort && isPartlyPosted { // The client can still make the missing try.
		return fmt.Errorf("%s, and a failed region has already posted another branch", err.Error())
	}
	return err
}

func judgeReports(s *txn.State, homes []*home, mayRepeatLost bool) error {
	var unknown error
	branches := slices.Clone(s.Branches)
	for _, h := range homes {
		if h.err != nil {
			unknown = cmp.Or(unknown, fmt.Errorf("branch %q: %s in %s: %w", h.query.Branches[0].ID, h.participant.Name, h.region, h.err))
			continue
		}
		for n, report := range h.answer.Branches {
			b := &branches[h.branches[n]]
			switch {
			case report.Verdict == protocol.HoldMatches, report.Verdict == protocol.HoldPosted && mayRepeatLost:
				b.Report = txn.Report{Participant: h.participant.Name, Changes: report.Changes}
			case report.Verdict == protocol.HoldPosted:
				return unconfirmable(b.ID, "an earlier transaction with this gid has posted it")
			case report.Verdict == protocol.HoldMissing:
				return unconfirmable(b.ID, report.Detail)
			default:
				unknown = cmp.Or(unknown, fmt.Errorf("branch %q: %s in %s: %s", string(b.ID), h.participant.Name, h.region, report.Detail))
			}
		}
		for _, id := range h.answer.Posted {
			if mayRepeatLost && !hasBranch(s, id) {
				unknown = cmp.Or(unknown, fmt.Errorf("branch %q was posted before a failover, but is not registered; register it as it was", id))
			}
		}
	}
	return cmp.Or(comparison(homes).unregisteredHold(s), unknown, requireBalance(branches))
}

func requireBalance(branches []txn.Branch) error {
	if why := txn.Imbalance(branches); why != "" {
		return unconfirmableError{errors.New(why)}
	}
	return nil
}
