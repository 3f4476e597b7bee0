package main

import (
	"fmt"
	"io"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// printVerification prints how far transactions are verified, and how long the loops over old data take.
func printVerification(w io.Writer, drift control.DriftStatus) {
	ago := func(millis int64) time.Duration { return time.Since(time.UnixMilli(millis)).Round(time.Second) }
	if drift.VerifiedMillis == 0 {
		fmt.Fprintln(w, "verified up to: never")
	} else {
		fmt.Fprintf(w, "verified up to: %s (%v ago)\n", instant(drift.VerifiedMillis), ago(drift.VerifiedMillis))
	}
	if drift.Unreadable != "" {
		fmt.Fprintln(w, "not verified:", shown(drift.Unreadable))
	}
	for _, loop := range drift.Loops {
		round := max(time.Duration(loop.ExpectedMillis)*time.Millisecond, time.Second).Round(time.Second)
		if loop.CoveredMillis == 0 {
			fmt.Fprintf(w, "loop over %s: the first round is not complete, and takes at least %v\n", shown(loop.Over), round)
			continue
		}
		fmt.Fprintf(w, "loop over %s: a round takes about %v; the last complete one began %v ago\n", shown(loop.Over), round, ago(loop.CoveredMillis))
	}
}
