package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

const (
	// stuckAfter is how long after its decision a transaction with a pending confirm or cancel is stuck.
	// The count of failures is not enough: a long retry interval, or a participant that answers "ongoing", keeps it low.
	stuckAfter = 30 * time.Second
	// stuckListedMax bounds StuckSummary.Oldest.
	stuckListedMax = 20
	// StuckInDoubt is the StuckTransaction.Phase of a repeat that waits for the record of a lost commit.
	StuckInDoubt = "in-doubt"
)

// StuckTransaction is a transaction that does not end by itself, or has not for some time.
type StuckTransaction struct {
	Gid         string `json:"gid"`
	Phase       string `json:"phase"`
	Stopped     bool   `json:"stopped,omitempty"`
	BegunMillis int64  `json:"begun_ms"`
	// HalfPosted means that it is committed, and a branch is not confirmed.
	HalfPosted bool `json:"half_posted,omitempty"`
	// SetAside means that Branch is a message that is not sent again until an operator's retry.
	SetAside bool `json:"set_aside,omitempty"`
	// Branch is the one whose call has failed most often. It is empty for a check-back or callback, and if no call is pending.
	Branch string `json:"branch,omitempty"`
	Op     string `json:"op,omitempty"`
	Fails  int    `json:"fails"`
	Error  string `json:"error,omitempty"`
}

// StuckSummary describes the open transactions that may need an operator.
type StuckSummary struct {
	// Count includes the stuck transactions that Oldest has no room for.
	Count  int                `json:"count"`
	Oldest []StuckTransaction `json:"oldest,omitempty"`
	// UnsettledSinceMillis is the earliest decision that still has a pending confirm or cancel, stuck or not. It is 0 without one.
	UnsettledSinceMillis int64 `json:"unsettled_since_ms,omitempty"`
	// In Slots slots, every TCC commit that was decided before FinishedToMillis has finished, including its messages.
	// Only then are replicas sure to post it. An older release reports neither field.
	Slots            int   `json:"slots,omitempty"`
	FinishedToMillis int64 `json:"finished_to_ms,omitempty"`
}

// Merge returns the summary of two coordinators. It changes neither.
func (s StuckSummary) Merge(other StuckSummary) StuckSummary {
	s.Count += other.Count
	s.Oldest = oldestStuck(slices.Concat(s.Oldest, other.Oldest))
	s.UnsettledSinceMillis = earlierOfSet(s.UnsettledSinceMillis, other.UnsettledSinceMillis)
	s.Slots += other.Slots
	s.FinishedToMillis = earlierOfSet(s.FinishedToMillis, other.FinishedToMillis)
	return s
}

// earlierOfSet ignores a time that is 0.
func earlierOfSet(a, b int64) int64 { return earlier(a, cmp.Or(b, a)) }

// oldestStuck has a fixed order, so that a listed transaction stays listed.
// Messages that are set aside come last, because many old ones would hide a transaction that holds money.
func oldestStuck(all []StuckTransaction) []StuckTransaction {
	rank := func(tx StuckTransaction) int {
		if tx.SetAside && !tx.HalfPosted {
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(a, b StuckTransaction) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.BegunMillis, b.BegunMillis), cmp.Compare(a.Gid, b.Gid))
	})
	return all[:min(len(all), stuckListedMax)]
}

// add counts a transaction. One in doubt has its own report, unless it is a repeat that keeps the gid of a posted branch.
func (s *StuckSummary) add(tx *txn.State, nowMillis int64) {
	if tx.Phase == txn.PhaseNone || tx.Phase.Finished() || tx.InDoubt && (!tx.IsProven() || !tx.AbortWithheld()) {
		return
	}
	unsettled := isUnsettled(tx)
	if unsettled {
		s.UnsettledSinceMillis = earlierOfSet(s.UnsettledSinceMillis, tx.DecidedAt)
	}
	if tx.Mode == txn.ModeTCC && tx.Phase.Commit() {
		s.FinishedToMillis = earlierOfSet(s.FinishedToMillis, tx.DecidedAt)
	}
	if isOverdue := unsettled && nowMillis-tx.DecidedAt >= stuckAfter.Milliseconds(); !isOverdue && !tx.InDoubt && !tx.Stopped && tx.MaxFails() < StuckFails {
		return
	}
	s.Count++
	if s.Oldest = append(s.Oldest, describeStuck(tx)); len(s.Oldest) == 4*stuckListedMax {
		s.Oldest = oldestStuck(s.Oldest)
	}
}

// isUnsettled reports whether a decision has yet to reach a branch. A message holds no money, and may be delayed on purpose.
func isUnsettled(tx *txn.State) bool {
	if !tx.Phase.Decided() || tx.Mode == txn.ModeMsg {
		return false
	}
	for i := range tx.Branches {
		if b := &tx.Branches[i]; !b.Message && b.Two.Status == txn.OpPending {
			return true
		}
	}
	return false
}

func describeStuck(tx *txn.State) StuckTransaction {
	out := StuckTransaction{Gid: string(tx.Gid), Phase: tx.Phase.String(), Stopped: tx.Stopped, BegunMillis: tx.BegunAt, HalfPosted: tx.Phase.Commit() && isUnsettled(tx)}
	if tx.InDoubt {
		out.Phase = StuckInDoubt
		return out
	}
	consider := func(branch txn.BranchID, op string, call *txn.OpState) {
		if call.Status == txn.OpPending && (out.Op == "" || call.Fails > out.Fails) {
			out.Branch, out.Op, out.Fails, out.Error = string(branch), op, call.Fails, call.LastError
			out.SetAside = call.Rejections >= txn.MessageRejectionsMax
		}
	}
	for i := range tx.Branches {
		if b := &tx.Branches[i]; tx.Phase.Decided() {
			consider(b.ID, tx.SecondOp(i, tx.Phase.Commit()).String(), &b.Two)
		}
	}
	for i := range tx.Branches {
		if b := &tx.Branches[i]; b.One.Attempts > 0 {
			consider(b.ID, tx.ForwardOp().String(), &b.One)
		}
	}
	if tx.Query.Attempts > 0 {
		consider("", "callback", &tx.Query)
	}
	return out
}

// Stuck returns the summary of this process, as it was within the last second.
func (r *Runner) Stuck() StuckSummary {
	if summary := r.stuck.Load(); summary != nil {
		return *summary
	}
	return StuckSummary{}
}
