package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file completes the transactions whose records were lost with a region's stores.
// A replay decides nothing: a participant replays only a commit that it has logged, and the barrier skips the posted branches.

// lostTransaction is a commit that may be only partly posted.
type lostTransaction struct {
	gid string
	// rebuilt means that the owner has a record without payloads. Otherwise it has none, and a drift finding is open.
	rebuilt  bool
	replayed bool
	// unlogged is a participant's description of it, if none could replay it.
	unlogged string
}

// replayLost replays what participants have logged, ends the at-risk policy, and then stops for the rest: their clients' repeats
// need the policy's end. It runs before any repair, which could otherwise copy half of a payment to the replicas.
func (r *RecoveryRun) replayLost(ctx context.Context) error {
	if r.report.Loss == "" && !r.req.DisksLost { // Forked stores are not empty, so no loss was declared for them.
		return nil
	}
	participants, err := r.s.Participants(ctx)
	if err != nil {
		return err
	}
	lost, err := r.findLost(ctx, participants)
	if err == nil {
		err = r.replayLogged(ctx, participants, lost)
	}
	if err != nil && r.keepsPolicy() {
		return fail(Incomplete, Action{Kind: ShowStatus}, "%w. The at-risk policy still applies; lockstep region abandon would end it without the replay", err)
	} else if err != nil {
		return fail(Incomplete, Action{Kind: ShowStatus}, "%w", err)
	}
	if r.keepsPolicy() {
		if err := r.liftPolicy(ctx, lost); err != nil {
			return err
		}
		if err := r.replayLogged(ctx, participants, lost); err != nil { // Only now does a replay require the failed region's replicas.
			return fail(Incomplete, Action{Kind: ShowStatus}, "%w", err)
		}
	}
	if err := r.requireReplayed(ctx, participants, lost); err != nil || len(lost) == 0 {
		return err
	}
	// A finding closes when every region has the record.
	return r.retry(ctx, min(r.wait(), decisionWait), func() error { return r.s.members.checkLostTransactions(ctx, r.actor, r.req.Region, r.progress) })
}

// present removes the absent regions from a list.
func (r *RecoveryRun) present(regions []string) []string {
	return slices.DeleteFunc(regions, func(region string) bool { return slices.Contains(r.absent, region) })
}

// findLost prints and audits each lost transaction.
func (r *RecoveryRun) findLost(ctx context.Context, participants []registry.Participant) ([]*lostTransaction, error) {
	findings, complete, err := r.s.members.lostPostings(ctx, r.actor, r.req.Region, r.progress, r.absent...)
	if err != nil {
		return nil, err
	}
	r.searchIncomplete = !complete
	if r.searchIncomplete && len(r.absent) == 0 {
		return nil, errors.New("the search for lost transactions is incomplete; fix the listed cause and repeat the recovery, or accept the gap with lockstep region abandon and lockstep region catch-up")
	}
	rebuilt, err := r.rebuiltCommits(ctx, participants)
	if err != nil {
		return nil, err
	}
	byGid := map[string]*lostTransaction{}
	var descriptions []string
	for _, f := range findings {
		byGid[f.Gid] = &lostTransaction{gid: f.Gid}
		descriptions = append(descriptions, fmt.Sprintf("%s has branch %s on account %s at %s in %s (finding %s)", f.Gid, f.Branch, f.Account, f.Participant, f.Region, f.ID))
	}
	for _, gid := range rebuilt {
		byGid[gid] = &lostTransaction{gid: gid, rebuilt: true}
		descriptions = append(descriptions, fmt.Sprintf("%s was committed without its record, so it may lack the branches that only %s had", gid, r.req.Region))
	}
	for _, description := range descriptions {
		r.progress("lost transaction " + description)
		if err := r.s.Audit(ctx, r.actor, "lost transaction", description, ""); err != nil {
			return nil, err
		}
	}
	return slices.SortedFunc(maps.Values(byGid), func(a, b *lostTransaction) int { return strings.Compare(a.gid, b.gid) }), nil
}

// replayLogged works in rounds, because one replay may fund another, and one that the policy refuses needs commitProven.
// It fails unless every transaction is replayed, or logged by no participant.
func (r *RecoveryRun) replayLogged(ctx context.Context, participants []registry.Participant, lost []*lostTransaction) error {
	pending := slices.Clone(lost)
	for {
		before := len(pending)
		var failure error
		err := r.retry(ctx, min(r.wait(), decisionWait), func() error {
			if err := r.commitProven(ctx, participants); err != nil {
				return err
			}
			var transient error
			failure = nil
			pending = slices.DeleteFunc(pending, func(tx *lostTransaction) bool {
				err := r.replay(ctx, participants, tx)
				if err != nil {
					failure = fmt.Errorf("%s was not replayed: %s", tx.gid, detailOf(err))
				}
				if err != nil && !adminclient.HasStatus(err, http.StatusUnprocessableEntity) {
					transient = failure
				}
				return err == nil
			})
			if len(pending) < before {
				return nil
			}
			return transient
		})
		if err = cmp.Or(err, failure); err == nil || len(pending) == before {
			return err
		}
	}
}

// replay asks every region, because the log may survive only in the failed region's database.
func (r *RecoveryRun) replay(ctx context.Context, participants []registry.Participant, tx *lostTransaction) (failure error) {
	body, err := json.Marshal(map[string]string{"gid": tx.gid})
	if err != nil {
		return err
	}
	for _, p := range participants {
		if !mayReplay(&p) {
			continue
		}
		for _, region := range r.present(slices.Sorted(maps.Keys(p.Endpoints))) {
			_, err := r.s.callParticipant(ctx, http.MethodPost, p.Endpoints[region], protocol.Replay, body)
			switch {
			case adminclient.HasStatus(err, http.StatusNoContent):
				return r.noteReplayed(ctx, tx)
			case adminclient.HasStatus(err, http.StatusUnprocessableEntity):
				return err
			case adminclient.HasStatus(err, http.StatusConflict): // A longer description comes from a region that has more of it.
				if detail := detailOf(err); len(detail) > len(tx.unlogged) {
					tx.unlogged = detail
				}
			case err == nil, doesNotReplay(err):
			default:
				failure = err
			}
		}
	}
	return failure
}

// mayReplay includes every replicated participant, because its registration may be older than its declaration.
func mayReplay(p *registry.Participant) bool {
	return declaresReplay(p) || p.EffectivePlacement() == registry.Replicated
}

func declaresReplay(p *registry.Participant) bool { return p.Can != nil && p.Can.Replay }

func doesNotReplay(err error) bool {
	return adminclient.HasStatus(err, http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented)
}

func (r *RecoveryRun) noteReplayed(ctx context.Context, tx *lostTransaction) error {
	if tx.replayed {
		return nil
	}
	tx.replayed = true
	r.progress("replayed " + tx.gid)
	return r.s.Audit(ctx, r.actor, "replay", tx.gid+": "+r.req.Reason, "")
}

// detailOf prefers the field detail of a participant's response.
func detailOf(err error) string {
	var problem struct{ Detail string }
	if status, ok := errors.AsType[*protocol.StatusError](err); ok && json.Unmarshal(status.Body, &problem) == nil && problem.Detail != "" {
		return text.Escape(text.Shorten(problem.Detail, 400))
	}
	return text.Shorten(err.Error(), 400)
}

// requireReplayed stops at once for the transactions that need their clients' repeats.
func (r *RecoveryRun) requireReplayed(ctx context.Context, participants []registry.Participant, lost []*lostTransaction) error {
	var cases []string
	unverifiable := false
	for _, tx := range lost {
		if !tx.replayed && tx.unlogged == "" {
			if err := r.replayAtOlderService(ctx, participants, tx); err != nil {
				return err
			}
		}
		if tx.replayed {
			continue
		}
		unverifiable = unverifiable || tx.rebuilt
		cases = append(cases, tx.gid+" may be only partly posted: "+cmp.Or(tx.unlogged, "no participant has logged it")+"; send its original request again")
		r.progress(cases[len(cases)-1])
	}
	if len(cases) == 0 {
		return nil
	}
	next := "Then repeat the recovery"
	if unverifiable {
		next += ". If a transaction is still listed after its repeat has answered \"committed\" or was refused as another request, its participant cannot verify it: " +
			"accept it with lockstep region catch-up, and repeat the recovery without --disks-lost"
	}
	return fail(Incomplete, Action{}, "%d lost transactions need their clients' requests, with the same gid or idempotency key. %s. %s", len(cases), cases[0], next)
}

// replayAtOlderService uses the route that preceded replayPath. It takes the account of a transaction's first branch, answers 400
// if that account keeps no log, and works only after the policy's end.
func (r *RecoveryRun) replayAtOlderService(ctx context.Context, participants []registry.Participant, tx *lostTransaction) error {
	for i := range participants {
		p := &participants[i]
		if declaresReplay(p) || !mayReplay(p) {
			continue
		}
		posted, err := r.postedAccounts(ctx, p, tx.gid, []string{"1"})
		if err != nil {
			return err
		}
		for region, account := range posted {
			body, err := json.Marshal(map[string]string{"account": account, "gid": tx.gid})
			if err == nil {
				_, err = r.s.callParticipant(ctx, http.MethodPost, p.Endpoints[region], "/accounts/replays", body)
			}
			switch {
			case err == nil, doesNotReplay(err): // Only 204 reports a replay.
			case !adminclient.HasStatus(err, http.StatusNoContent):
				tx.unlogged = detailOf(err)
			case tx.rebuilt: // Some releases answer 204 for it and post nothing.
				tx.unlogged = p.Name + " runs an older release, which cannot verify its replay"
			default:
				return r.noteReplayed(ctx, tx)
			}
		}
	}
	return nil
}
