package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// printLastScans prints when the scanner last finished a scan, and why that time does not advance after a failover.
func printLastScans(e *env, status *control.Status) error {
	out, drift := linePrinter{e: e}, status.Drift
	when := func(millis int64, none string) string {
		if millis == 0 {
			return none
		}
		return fmt.Sprintf("%s (%v ago)", instant(millis), time.Since(time.UnixMilli(millis)).Round(time.Second))
	}
	var unrecovered []string
	for _, r := range status.Regions {
		if r.Lost > 0 {
			unrecovered = append(unrecovered, r.Region)
		}
	}
	last := "last drift scan: " + when(drift.FinishedMillis, "never")
	switch {
	case drift.Without != "":
		out.line(last + "; this time counts only scans of all regions, and until " + drift.Without + " has recovered, only the other regions are scanned")
		survivors := "last drift scan without " + drift.Without + ": " + when(drift.SurvivorsFinishedMillis, "none has finished yet")
		if drift.Problem != "" {
			survivors += "; the latest attempt was incomplete: " + drift.Problem
		}
		out.line(survivors)
	case drift.LeftOut != "":
		out.line(last + "; without " + drift.LeftOut + ", which is compared when it rejoins")
	case drift.Paused:
		out.line(last + "; paused while slots move or recover")
	case len(unrecovered) > 0:
		out.line(last + "; scans of all regions wait until " + strings.Join(unrecovered, ", ") + " has recovered, and no coordinator has started to scan the other regions")
	default:
		out.line(last)
	}
	return out.err
}

// printVerification prints how far transactions are verified, and how long the loops over old data take.
func printVerification(e *env, drift control.DriftStatus) error {
	out := linePrinter{e: e}
	ago := func(millis int64) time.Duration { return time.Since(time.UnixMilli(millis)).Round(time.Second) }
	if drift.VerifiedMillis == 0 {
		out.line("verified up to: never")
	} else {
		var exceptions string
		if len(drift.Excluded) > 0 {
			exceptions = ", except for the data that is listed as not verified"
		}
		out.line(fmt.Sprintf("verified up to: %s (%v ago)%s", instant(drift.VerifiedMillis), ago(drift.VerifiedMillis), exceptions))
	}
	if drift.HeldBack {
		out.line("  a transaction that was decided then has not reached all its branches")
	}
	if drift.Unreadable != "" {
		out.line("not verified: " + drift.Unreadable)
	}
	for _, note := range drift.Excluded {
		if !strings.Contains(drift.Unreadable, note) {
			out.line("not verified: " + shown(note))
		}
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
