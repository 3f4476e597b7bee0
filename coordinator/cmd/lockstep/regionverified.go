package main

import (
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// printVerification prints how far transactions are verified, and how long the loops over old data take.
func printVerification(e *env, drift control.DriftStatus) error {
	out := linePrinter{e: e}
	ago := func(millis int64) time.Duration { return time.Since(time.UnixMilli(millis)).Round(time.Second) }
	if drift.VerifiedMillis == 0 {
		out.line("verified up to: never")
	} else {
		out.line(fmt.Sprintf("verified up to: %s (%v ago)", instant(drift.VerifiedMillis), ago(drift.VerifiedMillis)))
	}
	if drift.Unreadable != "" {
		out.line("not verified: " + drift.Unreadable)
	}
	for _, loop := range drift.Loops {
		round := max(time.Duration(loop.ExpectedMillis)*time.Millisecond, time.Second).Round(time.Second)
		if loop.CoveredMillis == 0 {
			out.line(fmt.Sprintf("loop over %s: the first round is not complete, and takes at least %v", loop.Over, round))
			continue
		}
		out.line(fmt.Sprintf("loop over %s: a round takes about %v; the last complete one began %v ago", loop.Over, round, ago(loop.CoveredMillis)))
	}
	return out.err
}
