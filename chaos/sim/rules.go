package sim

// shortcuts are the rules by the names under which they are switched off.
var shortcuts = []struct {
	name string
	set  func(*Rules)
}{
	{"cancel-tried", func(r *Rules) { r.CancelTried = true }},
	{"spend-early", func(r *Rules) { r.SpendEarly = true }},
	{"seal-at-target", func(r *Rules) { r.SealAtTarget = true }},
	{"serve-early", func(r *Rules) { r.ServeEarly = true }},
	{"last-seal-alone", func(r *Rules) { r.LastSealAlone = true }},
	{"no-barrier", func(r *Rules) { r.Unbarriered = true }},
	{"trust-silence", func(r *Rules) { r.TrustSilence = true }},
	{"cut-nothing", func(r *Rules) { r.CutNothing = true }},
	{"skip-digest", func(r *Rules) { r.SkipDigest = true }},
	{"trust-state", func(r *Rules) { r.TrustState = true }},
	{"forget-cancels", func(r *Rules) { r.ForgetCancels = true }},
	{"adopt-at-mark", func(r *Rules) { r.AdoptAtMark = true }},
	{"try-again", func(r *Rules) { r.TryAgain = true }},
	{"repeat-ignores-outcome", func(r *Rules) { r.RepeatIgnoresOutcome = true }},
	{"repeat-ignores-entry", func(r *Rules) { r.RepeatIgnoresEntry = true }},
	{"cancel-ignores-outcome", func(r *Rules) { r.CancelIgnoresOutcome = true }},
	{"copy-rows-only", func(r *Rules) { r.CopyRowsOnly = true }},
}

// Shortcuts are the names of the rules that can be switched off.
func Shortcuts() []string {
	var out []string
	for _, s := range shortcuts {
		out = append(out, s.name)
	}
	return out
}

// Shortcut gives the rules with one of them switched off; false where the name is none of Shortcuts.
func Shortcut(name string) (r Rules, ok bool) {
	for _, s := range shortcuts {
		if s.name == name {
			s.set(&r)
			return r, true
		}
	}
	return r, false
}
