package accountread

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lets a read under --survive region see every commit that was acknowledged before the read began.
//
// Such a commit has passed its try, so the account's home has either posted it or holds it. The home lists its holds together
// with the state, and the coordinator then asks their transactions' owners. A transaction that is still undecided was not
// acknowledged before the read. For the others, the read is repeated until their holds are gone.
//
// Holds that appear in a repetition are newer than the read, so a busy account cannot keep it waiting. That is true only within one
// epoch of the account. A failover can turn a posted commit into a hold again, so a new epoch starts a new inquiry.

// firstConfirmPoll is the first pause before a read is repeated. Asking an owner has already sent the confirms that were waiting.
const firstConfirmPoll = 5 * time.Millisecond

// inquiry is what a read has learned about the first holds that it has met on an account.
type inquiry struct {
	slot  int
	epoch slot.Epoch
	// committed are the holds that a confirm will end.
	committed []protocol.BranchKey
	// undecided are the transactions that may still commit.
	undecided []*txn.State
}

// readCommitted returns a reading whose values include every acknowledged commit, and the inquiries by account.
// An account whose confirm does not arrive in time gets an error instead.
func (s *Server) readCommitted(ctx context.Context, in *apipb.ReadRequest, participant *registry.Participant) (reading, map[string]inquiry) {
	end := s.endOfWaiting(ctx)
	inquiries := map[string]inquiry{}
	for pause := firstConfirmPoll; ; pause = min(2*pause, movePoll) {
		r := s.readArrived(ctx, in, participant, end)
		if s.Do == nil {
			return r, inquiries
		}
		outdated := s.findOutdated(ctx, &r, inquiries)
		if len(outdated) > 0 && time.Now().Before(end) && delay.Wait(ctx, pause) {
			continue
		}
		for v, why := range outdated {
			v.Value, v.Error = nil, strings.ToValidUTF8(why.Error(), "?")
		}
		return r, inquiries
	}
}

// holdsOf returns the holds that were read with a value.
func (r *reading) holdsOf(v *apipb.AccountValue) []protocol.BranchKey {
	return r.answers[v.Region].accounts[v.Account].Holds
}

// findOutdated says why some values of a reading may lack a commit. It completes inquiries.
func (s *Server) findOutdated(ctx context.Context, r *reading, inquiries map[string]inquiry) map[*apipb.AccountValue]error {
	var inquired, fresh []*apipb.AccountValue
	var gids []string
	for _, v := range r.values {
		owner := r.owners[slot.Of(v.Account)]
		if !owner.Strict || len(v.Value) == 0 {
			continue
		}
		inquired = append(inquired, v)
		if earlier, exists := inquiries[v.Account]; !exists || earlier.epoch != owner.Epoch {
			fresh = append(fresh, v)
			for _, hold := range r.holdsOf(v) {
				gids = append(gids, hold.Gid)
			}
		}
	}
	answers := s.askOwners(ctx, gids)
	outdated := map[*apipb.AccountValue]error{}
	for _, v := range fresh {
		found, err := judgeHolds(s.Participants(), r, v, answers)
		if err != nil {
			outdated[v] = err
			continue
		}
		inquiries[v.Account] = found
	}
	for _, v := range inquired {
		committed := inquiries[v.Account].committed
		i := slices.IndexFunc(r.holdsOf(v), func(hold protocol.BranchKey) bool { return slices.Contains(committed, hold) })
		if i >= 0 {
			hold := r.holdsOf(v)[i]
			outdated[v] = fmt.Errorf("transaction %q has committed, but its branch %q is not confirmed yet; repeat the request", hold.Gid, hold.Branch)
		}
	}
	return outdated
}

// judgeHolds sorts a value's holds by their owners' answers.
func judgeHolds(table *registry.Table, r *reading, v *apipb.AccountValue, answers map[string]ownerAnswer) (inquiry, error) {
	accountSlot := slot.Of(v.Account)
	database := r.participant.DatabaseOf(accountSlot).Name
	found := inquiry{slot: accountSlot, epoch: r.owners[accountSlot].Epoch}
	for _, hold := range r.holdsOf(v) {
		switch answer := answers[hold.Gid]; {
		case answer.err != nil:
			return inquiry{}, fmt.Errorf("it is not known whether transaction %q, which has a hold, has committed; repeat the request: %w", hold.Gid, answer.err)
		case isPartOfCommit(table, answer.state, hold.Branch, database, accountSlot):
			found.committed = append(found.committed, hold)
		case answer.state.Phase != txn.PhaseNone && !answer.state.Phase.Decided():
			found.undecided = append(found.undecided, answer.state)
		}
	}
	return found, nil
}

// isPartOfCommit reports whether a transaction will confirm a hold in a database. Waiting for any other hold might never end.
func isPartOfCommit(table *registry.Table, s *txn.State, branch, database string, accountSlot int) bool {
	i := slices.IndexFunc(s.Branches, func(b txn.Branch) bool { return string(b.ID) == branch })
	if !s.Phase.Commit() || i < 0 || s.Branches[i].Message || s.IsVoid(i) {
		return false
	}
	b := &s.Branches[i]
	named, _ := table.SplitDatabase(b.Confirm, b.Account, b.Payload, slot.Of(string(s.Gid)))
	account := table.Account(b.Confirm, b.Account, b.Payload)
	// An unregistered address may be another name of this database.
	isOtherDatabase := named != nil && named.Name != database
	isOtherAccount := account != "" && slot.Of(account) != accountSlot
	return !isOtherDatabase && !isOtherAccount
}
