package txn

import "fmt"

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
