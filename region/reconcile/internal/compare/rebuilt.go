package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file compares the branches of a transaction that a failover has rebuilt. Its record has no payloads, so the only
// reference for a posting is the same posting in the other regions. Neither is known to be the right one, so no repair is automatic.

// judgeWithPeers is judge, but it also compares a posting without a payload with the other regions.
func (r *Scanner) judgeWithPeers(ctx context.Context, rep *Report, at messages.Place, a *asked, in *protocol.Inspected, want *messages.Effects) (*findings.Finding, error) {
	f := r.judge(at.Region, at.Participant, a, in, want)
	own, isPosted := postedEffect(in)
	lacksPayload := strings.HasSuffix(a.b.URL, protocol.Settle)
	if f != nil || !isPosted || !lacksPayload || !r.IsReplicated(at.Participant) {
		return f, nil
	}
	for _, region := range r.Regions {
		endpoint := r.Participants(region)[at.Participant]
		if region == at.Region || endpoint == "" {
			continue
		}
		there, _, err := r.facts(ctx, rep, endpoint, []asked{*a})
		if err != nil {
			return nil, fmt.Errorf("branch %s of %q in %s: %w", a.b.ID, a.tx.Gid, region, err)
		}
		if other, isPostedThere := postedEffect(&there[0]); isPostedThere && other != own {
			f = twoVersions(at, a, own, region, other)
			isReplicaOfPeer := r.Owners[slot.Of(own.Account)].Region != at.Region && r.Owners[slot.Of(other.Account)].Region == region
			if isReplicaOfPeer {
				err = r.offerHomesVersion(ctx, rep, f, endpoint)
			}
			return f, err
		}
	}
	return nil, nil
}

// offerHomesVersion lets an operator give a replica the posting of its home. A home's posting cannot be replaced, only offset.
func (r *Scanner) offerHomesVersion(ctx context.Context, rep *Report, f *findings.Finding, home string) error {
	query, err := json.Marshal(protocol.CommitQuery{Gid: f.Gid, Branches: []protocol.QueriedBranch{}, Describe: true})
	if err != nil {
		return err
	}
	var answer protocol.CommitAnswer
	raw, status, err := r.Call(ctx, rep, http.MethodPost, home+protocol.Confirmable, query, nil)
	if status == http.StatusNotFound { // An older participant describes no entries.
		return nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &answer)
	}
	if err != nil {
		return fmt.Errorf("read the entries of %q in their home: %w", f.Gid, err)
	}
	for _, e := range answer.Entries {
		if e.ID == f.Branch && e.IsPosted {
			f.Text += ". --repair confirm gives this replica its home's version"
			findings.Propose(f, "", findings.Mend{Do: findings.ReplacePlan, Gid: f.Gid, Branch: e.ID, Path: "/" + e.Name + "/" + protocol.OpConfirm, Payload: e.Payload})
		}
	}
	return nil
}

// postedEffect returns what a posted branch has done to its account.
func postedEffect(in *protocol.Inspected) (effect protocol.Effect, isPosted bool) {
	if in.Books == nil || in.State() != protocol.Posted || len(in.Books.Entries) == 0 {
		return effect, false
	}
	return in.Books.Entries[0], true
}

func twoVersions(at messages.Place, a *asked, own protocol.Effect, peer string, other protocol.Effect) *findings.Finding {
	f := &findings.Finding{Class: findings.LegAltered, Region: at.Region, Participant: at.Participant, Gid: a.tx.Gid, Branch: a.b.ID, Account: own.Account, Slot: a.tx.Slot,
		Text: fmt.Sprintf("branch %s of %s %s in %s, but %s in %s, in minor units. A failover has rebuilt the transaction, so its record does not show which is right; "+
			"compare both with the client's records before you change either region, as docs/runbooks/in-doubt.md describes",
			a.b.ID, a.tx.Gid, strings.TrimSpace(own.String()), at.Region, strings.TrimSpace(other.String()), peer)}
	if own.Account != other.Account {
		f.Class = findings.WrongAccount
	}
	findings.SetComparison(f, "posting", own, other, "region "+peer)
	findings.SetDifferences(f, rowdiff.Values("posting", own, other)...)
	return f
}
