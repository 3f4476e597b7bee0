package control

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file handles the commits that a slot's new owner rebuilt from surviving participants. Their records have no payloads,
// so replication cannot post them, and the lost region's branches are missing everywhere.

// logBranch is the branch in which the payment service logs a transaction at its order.
const logBranch = "1"

// paymentGid matches the gids of the payment service, and captures its name as a participant.
var paymentGid = regexp.MustCompile(`^\{\d+\}(.+)-[0-9a-f]{32}-\d+$`)

// replayRebuilt replays the rebuilt commits that an order has logged, and names the others. It returns those
// that may still be incomplete. No comparison finds them: a recovered database is a copy of a region that lacks the same branches.
func (r *RecoveryRun) replayRebuilt(ctx context.Context) (incomplete []string, _ error) {
	commits, err := r.rebuiltCommits(ctx)
	if err != nil || len(commits) == 0 {
		return nil, err
	}
	participants, err := r.s.Participants(ctx)
	if err != nil {
		return nil, err
	}
	for _, gid := range slices.Sorted(maps.Keys(commits)) {
		for i := range participants {
			if !usesReplicated(commits[gid], &participants[i]) {
				continue
			}
			open, err := r.replayRebuiltAt(ctx, &participants[i], commits[gid])
			if err != nil {
				return nil, fmt.Errorf("rebuilt transaction %s at %s: %w", gid, participants[i].Name, err)
			}
			if mayBeIncomplete(gid, participants[i].Name, open) {
				incomplete = append(incomplete, gid)
			}
		}
	}
	return slices.Compact(incomplete), nil
}

func usesReplicated(tx admin.Transaction, p *registry.Participant) bool {
	return p.EffectivePlacement() == registry.Replicated && slices.ContainsFunc(tx.Branches, func(b admin.Branch) bool {
		name, _, _ := strings.Cut(strings.TrimPrefix(b.URL, registry.Scheme), "/")
		return name == p.Name || strings.HasPrefix(name, p.Name+".")
	})
}

// mayBeIncomplete judges a rebuilt commit at a replicated participant. open is the result of replayRebuiltAt.
// The record does not name the branches that only the lost region had, so only the payment service's log can show that it is complete.
func mayBeIncomplete(gid, participant string, open bool) bool {
	match := paymentGid.FindStringSubmatch(gid)
	return match == nil || open && match[1] == participant
}

func (r *RecoveryRun) rebuiltCommits(ctx context.Context) (map[string]admin.Transaction, error) {
	commits := map[string]admin.Transaction{}
	for _, region := range r.s.File.Names() {
		for query := (url.Values{"label": {txn.RebuiltLabel + "=true"}}); ; {
			var page admin.List
			if err := r.s.Regions.Call(ctx, region, http.MethodGet, "/v1/transactions?"+query.Encode(), &page); err != nil {
				return nil, fmt.Errorf("list the rebuilt transactions in %s: %w", region, err)
			}
			for _, tx := range page.Transactions {
				if tx.Decided() == "commit" && tx.Labels[txn.RebuiltLabel] != "" {
					commits[tx.Gid] = tx
				}
			}
			if query.Set("cursor", page.NextCursor); page.NextCursor == "" || !page.Searched {
				break
			}
		}
	}
	for gid := range commits { // A list omits the branches.
		var tx admin.Transaction
		if err := r.s.Regions.Call(ctx, r.req.Region, http.MethodGet, withGid("/v1/transaction", gid), &tx); err != nil {
			return nil, fmt.Errorf("read the rebuilt transaction %s: %w", gid, err)
		}
		commits[gid] = tx
	}
	return commits, nil
}

// replayRebuiltAt reports whether the transaction's replay has failed, or no region has posted its logBranch.
func (r *RecoveryRun) replayRebuiltAt(ctx context.Context, p *registry.Participant, tx admin.Transaction) (open bool, _ error) {
	description := fmt.Sprintf("%s was committed without its record, so %s may lack the branches that only %s had", tx.Gid, p.Name, r.req.Region)
	r.progress("lost transaction " + description)
	if err := r.s.Audit(ctx, r.actor, "lost transaction", description, ""); err != nil {
		return false, err
	}
	open = true
	outcome := tx.Gid + " was not replayed; send its original request again, unless you have done so"
	for _, region := range slices.Sorted(maps.Keys(p.Endpoints)) {
		account, err := r.postedAccount(ctx, p, region, tx.Gid, logBranch)
		if err != nil {
			return false, err
		}
		if open = open && account == ""; !strings.HasPrefix(account, "order/") {
			continue
		}
		f := &reconcile.Finding{Account: account, Gid: tx.Gid}
		outcome = "replayed " + tx.Gid
		if err := r.s.audited(ctx, r.actor, "replay", tx.Gid+": "+r.req.Reason, func() error { return r.replay(ctx, p.Endpoints[region], f) }); err != nil {
			outcome, open = tx.Gid+" was not replayed"+because(err), true
		}
		break
	}
	r.progress(outcome)
	return open, nil
}

// postedAccount returns the account to which a participant has posted a branch in a region, or "".
func (r *RecoveryRun) postedAccount(ctx context.Context, p *registry.Participant, region, gid, branch string) (string, error) {
	question, err := json.Marshal([]map[string]string{{"gid": gid, "branch": branch}})
	if err != nil {
		return "", err
	}
	for _, database := range p.Databases() {
		var answers []struct {
			Ops   map[string]string
			Books struct{ Entries []struct{ Account string } }
		}
		raw, err := r.s.callParticipant(ctx, http.MethodPost, database.Endpoints[region], "/lockstep/inspect", question)
		if err == nil {
			err = json.Unmarshal(raw, &answers)
		}
		if err != nil {
			return "", fmt.Errorf("inspect branch %s in %s: %w", branch, region, err)
		}
		if len(answers) == 1 && answers[0].Ops["confirm"] != "" && len(answers[0].Books.Entries) > 0 {
			return answers[0].Books.Entries[0].Account, nil
		}
	}
	return "", nil
}
