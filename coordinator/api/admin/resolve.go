package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Late knows the records of transactions that a lost region had and that were not taken over (ADR 9). Safe for concurrent use.
type Late interface {
	// Record gives one as this region has it; nil where it has none.
	Record(ctx context.Context, gid txn.Gid) (*record.Tx, error)
	// Post posts the effects of a committed transaction's branches to all copies that do not have them. nil: all have.
	Post(ctx context.Context, tx *record.Tx) error
}

// CommitIfHeld is the decision that commits only if every branch is held or posted.
// It is not a parameter of its own, because an older coordinator would ignore that and commit.
const CommitIfHeld = "commit-if-held"

// unverifiedWarning accompanies a commit that has skipped the check of a rebuilt transaction.
const unverifiedWarning = "it is committed unverified; if a hold does not belong to the failed region's commit, the regions will differ until you correct them as docs/runbooks/in-doubt.md describes"

// reasonBytesMax bounds a reason.
const reasonBytesMax = 500

// errUnposted is no refusal: the operator's word has been taken.
var errUnposted = errors.New("it is committed, but not fully posted; if an account has insufficient funds, transfer the shortfall to it from the suspense account and repeat the command")

// resolve ends a transaction in doubt on an operator's word, or takes over one that a lost region had committed.
func (s *Server) resolve(w http.ResponseWriter, r *http.Request) {
	gid, ok := s.gidOf(w, r)
	if !ok {
		return
	}
	q := r.URL.Query()
	reason, word := strings.TrimSpace(q.Get("reason")), q.Get("decision")
	bad := func(field, text string) {
		writeError(w, http.StatusBadRequest, &Error{Code: "invalid", Text: field + ": " + text, Next: "lockstep tx resolve --help"})
	}
	switch {
	case reason == "" || len(reason) > reasonBytesMax:
		bad("reason", "give a reason of 1 to 500 bytes")
		return
	case word != "commit" && word != "abort" && word != CommitIfHeld:
		bad("decision", "it is neither commit nor abort")
		return
	}
	isEvidence := word == "commit" && q.Get("evidence") == "true" // A recovery has found a confirmed branch. No operator vouches for the others.
	var rep engine.Reply
	var gaps []string
	var err error
	if !isEvidence {
		gaps, err = s.cover(r.Context(), txn.Gid(gid), word, isUnverified(q), false)
	}
	if err == nil {
		decision := txn.Resolve{Commit: word != "abort", Reason: "operator: " + reason, ByOperator: !isEvidence, Unverified: isUnverified(q)}
		rep, err = s.resolved(r.Context(), txn.Gid(gid), decision)
	}
	on := []any{"gid", gid, "decision", word, "reason", reason}
	if len(gaps) > 0 {
		on = append(on, "warnings", strings.Join(gaps, "; "))
	}
	if errors.Is(err, errUnposted) {
		AuditOf(r.Context(), s.Log, "resolve", nil, append(on, "waits", err)...)
		writeError(w, http.StatusServiceUnavailable, &Error{Code: "unavailable", Text: err.Error(), Next: "lockstep region divergence --context FILE"})
		return
	}
	AuditOf(r.Context(), s.Log, "resolve", err, on...)
	if err != nil {
		refused(w, gid, err)
		return
	}
	view := ViewOf(&rep, true)
	view.Warnings = gaps
	write(w, http.StatusOK, view)
}

func isUnverified(q url.Values) bool { return q.Get("unverified") == "true" }

// cover recreates the holds for an operator's commit, and returns the warnings. A plain commit goes on without a hold,
// because a client may have seen a commit whose money was spent again after the failover.
func (s *Server) cover(ctx context.Context, gid txn.Gid, decision string, isUnverified, isDryRun bool) ([]string, error) {
	if decision == "abort" || s.Cover == nil && decision != CommitIfHeld {
		return nil, nil
	}
	rep, err := s.resolvable(ctx, gid, true, isUnverified)
	if rep.State.Phase.Decided() { // The decision is not the operator's any more. The caller gives the answer for that.
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	gaps := []string{"its holds cannot be checked without regions"}
	if s.Cover != nil {
		gaps, err = s.Cover(ctx, &rep.State, isDryRun)
	}
	if err == nil && len(gaps) > 0 && decision == CommitIfHeld {
		return nil, &txn.Error{Code: txn.CodePhase, Gid: gid, Phase: rep.State.Phase,
			Text: strings.Join(gaps, "; ") + ". It stays in doubt; remove the cause and repeat the command, or leave out --require-holds"}
	}
	if isUnverified && rep.State.AwaitsPayloads() {
		gaps = append(gaps, unverifiedWarning)
	}
	return gaps, err
}

func (s *Server) resolved(ctx context.Context, gid txn.Gid, decision txn.Resolve) (engine.Reply, error) {
	commit := decision.Commit
	if commit && s.Late != nil {
		if err := s.contradicted(ctx, gid); err != nil {
			return engine.Reply{}, err
		}
	}
	rep, err := s.Engine.Do(ctx, engine.Request{Gid: gid, Event: decision, Want: engine.WantAccepted})
	var refused *txn.Error
	unknown := errors.As(err, &refused) && refused.Code == txn.CodeNotFound
	if awaitsRecord := refused != nil && refused.Code == txn.CodeInDoubt; awaitsRecord && !decision.ByOperator {
		return s.Engine.Do(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	}
	isResumed := err == nil && rep.State.IsKeptStepwise() // It runs its remaining steps, and is not committed yet.
	if !commit || isResumed || s.Late == nil || err != nil && !unknown {
		return rep, err
	}
	late, lerr := s.Late.Record(ctx, gid)
	switch {
	case lerr != nil && !unknown:
		return rep, fmt.Errorf("%w: %w", errUnposted, lerr)
	case lerr != nil:
		return rep, lerr
	case late == nil:
		return rep, err
	case unknown && !late.State.Phase.Commit():
		return rep, err // nobody has committed it: there is nothing to take over
	case unknown:
		if rep, err = s.Engine.Do(ctx, engine.Request{Gid: gid, Event: engine.Adopt{Tx: *late}, Want: engine.WantAccepted}); err != nil {
			return rep, err
		}
	}
	// The lost region's record may have branches that nobody here knew of, and an account of it may have no money any more.
	if err := s.Late.Post(ctx, late); err != nil {
		return rep, fmt.Errorf("%w: %w", errUnposted, err)
	}
	return rep, nil
}

// contradicted is why a transaction is not to be committed: a record of it is here, the lost region's as a rule, that is aborted. Its
// participants have cancelled, and its client was told so; effects posted from that record would be a commit and a cancel of one
// transaction.
func (s *Server) contradicted(ctx context.Context, gid txn.Gid) error {
	late, err := s.Late.Record(ctx, gid)
	if err != nil || late == nil || !late.State.Phase.Decided() || late.State.Phase.Commit() {
		return err
	}
	return &txn.Error{Code: txn.CodePhase, Gid: gid, Phase: late.State.Phase, Text: "this region's record shows that it was aborted and its branches were cancelled; nothing was posted"}
}
