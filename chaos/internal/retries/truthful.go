package retries

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file checks that status does not stay green while clients fail.

const (
	// namingLimit is the time in which status must name a fault that fails a tenth of the requests.
	namingLimit = 30 * time.Second
	// failingPeriod is long enough for a client's request to time out.
	failingPeriod = answerLimit + 2*time.Second
)

// requireNamed returns once status has a critical issue, a period has no failure, or fewer than a tenth of the requests have failed so far.
// Repeats of answered requests do not count: they are quick, so they would hide that other clients get no answer. The fault must last meanwhile.
func (p *player) requireNamed(ctx context.Context, f Fault) error {
	began, attemptsBefore, failedBefore := time.Now(), p.counted(openAttempts), p.counted(openFailures)
	for {
		failedEarlier := p.counted(openFailures)
		for until := time.Now().Add(failingPeriod); time.Now().Before(until); {
			if issue := p.criticalIssue(ctx); issue != "" {
				p.effect("status said: %.120s", issue)
				return nil
			}
			if err := bench.Sleep(ctx, time.Second); err != nil {
				return err
			}
		}
		attempts, failed := p.counted(openAttempts)-attemptsBefore, p.counted(openFailures)-failedBefore
		if p.counted(openFailures) == failedEarlier || failed*10 < attempts {
			p.say("status has no critical issue, and %d of %d requests have failed", failed, attempts)
			return nil
		}
		if time.Since(began) > namingLimit {
			return &Violation{"status does not stay green while clients fail",
				fmt.Errorf("%d of %d requests failed, and %v of %s brought no critical issue", failed, attempts, namingLimit, f.Kind)}
		}
	}
}

// criticalIssue returns "" if status has none. A status that fails is not green either.
func (p *player) criticalIssue(ctx context.Context) string {
	out, err := p.operate(ctx, nil, "region", "status", "-o", "json")
	type issue struct {
		Summary  string
		Critical bool
	}
	var regions []struct{ Issues []issue }
	if err := errors.Join(err, json.NewDecoder(strings.NewReader(out)).Decode(&regions)); err != nil || len(regions) == 0 {
		return fmt.Sprint("no status: ", err)
	}
	if i := slices.IndexFunc(regions[0].Issues, func(i issue) bool { return i.Critical }); i >= 0 {
		return regions[0].Issues[i].Summary
	}
	return ""
}

// failAccount makes every try of the buyers of one home fail. No check of a component can see that.
func (p *player) failAccount(ctx context.Context, f Fault, region *proc.Region) error {
	run := func(statement string) error { return bench.Query(ctx, region.DB, statement, nil, nil) }
	before := p.counted(Unanswered)
	if err := errors.Join(
		run("CREATE OR REPLACE FUNCTION chaos_fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''injected fault''; END'"),
		run("CREATE TRIGGER chaos_fail BEFORE INSERT ON lockstep_entry FOR EACH ROW WHEN (new.state = 'pending' AND new.account LIKE 'buyer:%') EXECUTE FUNCTION chaos_fail()"),
	); err != nil {
		return err
	}
	return p.hold(ctx, f, "requests without an outcome", p.unansweredSince(before),
		func() error { return run("DROP TRIGGER chaos_fail ON lockstep_entry") })
}
