package client

// The coordinator's own causes of an abort. Any other cause is that of the participant that has refused its try.
const (
	CauseTimedOut = "timed_out"
	// CauseAborted is any other abort that no participant's refusal has caused.
	CauseAborted = "aborted"
)

// AbortCause returns why an Execute has aborted. Use it instead of the reason, whose text can quote a user's input.
// It is "" if the refusing participant has named no cause, or the coordinator is of an older release.
func (s State) AbortCause() string {
	if cause := s.GetLabels()["lockstep.abort_cause"]; s.Aborted() && cause != "unspecified" {
		return cause
	}
	return ""
}
