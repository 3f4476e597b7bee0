package txn

import (
	"fmt"
	"maps"
	"strings"
)

// CauseLabel says why an Execute has aborted. Programs read it instead of the reason, whose text can quote a user's input.
// Its value is the refusing participant's cause, or one of those below.
const CauseLabel = "lockstep.abort_cause"

// The coordinator's values of CauseLabel.
const (
	CauseTimedOut = "timed_out"
	// CauseUnspecified means that only the reason has the cause, because a participant or an older release has named none.
	CauseUnspecified = "unspecified"
	// CauseAborted is any other abort that no participant's refusal has caused.
	CauseAborted = "aborted"
)

const causeBytesMax = 64

// setCause stores the cause of an abort. A malformed one counts as unspecified.
func (w *work) setCause(cause string) {
	if cause == "" || len(cause) > causeBytesMax || strings.Trim(cause, "abcdefghijklmnopqrstuvwxyz0123456789_-.") != "" {
		cause = CauseUnspecified
	}
	if w.s.isExecute() {
		w.s.Labels = withLabel(w.s.Labels, CauseLabel)
		w.s.Labels[CauseLabel] = cause
	}
}

// completeCause gives an abort the default cause, and removes that of a withheld abort from a commit.
func (w *work) completeCause(commit bool) {
	switch _, isSet := w.s.Labels[CauseLabel]; {
	case commit && isSet:
		w.s.Labels = maps.Clone(w.s.Labels)
		delete(w.s.Labels, CauseLabel)
	case !commit && !isSet:
		w.setCause(CauseAborted)
	}
}

// refusedBranch returns a branch whose forward call was refused, or nil.
func (s *State) refusedBranch() *Branch {
	for i := range s.Branches {
		if s.Branches[i].One.Status == OpRefused {
			return &s.Branches[i]
		}
	}
	return nil
}

func (b *Branch) refusalReason(text string) string {
	return fmt.Sprintf("url:%s return failed: %s", b.Try, Clip(text))
}

// timeoutReason says why a transaction timed out. A request over DTM's protocol has no digest and gets DTM's exact text,
// in which 0 stands for the default timeout.
func (w *work) timeoutReason() string {
	if w.s.Digest == "" {
		return fmt.Sprintf("Timeout after %d seconds", int64(w.s.Opt.Timeout.Seconds()))
	}
	return fmt.Sprintf("Timeout after %g seconds%s", float64(w.s.Deadline()-w.s.BegunAt)/1000, w.pendingTry())
}

// pendingTry describes a try that keeps a native transaction from committing, as a suffix for its reason.
func (w *work) pendingTry() (suffix string) {
	if w.s.Digest == "" || w.s.Phase != PhaseRunning {
		return ""
	}
	for i := range w.s.Branches {
		switch b := &w.s.Branches[i]; {
		case b.One.Status != OpPending:
		case b.One.LastError != "":
			return fmt.Sprintf("; last error of branch %s: %s", b.ID, b.One.LastError)
		case suffix == "" && forwardReady(&w.s, i):
			suffix = fmt.Sprintf("; the try of branch %s did not complete", b.ID)
		}
	}
	return suffix
}
