package schedules

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// nextStep matches the start of each step of region recover.
var nextStep = regexp.MustCompile(`^step \d+ of \d+:`)

// limitSteps returns a context that ends when one step of a command exceeds limit. observe takes each line of the command's output.
func limitSteps(parent context.Context, limit time.Duration, hint string) (ctx context.Context, observe func(line string), stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	hang := time.AfterFunc(limit, func() { cancel(fmt.Errorf("a step took longer than %s%s", limit, hint)) })
	observe = func(line string) {
		if nextStep.MatchString(line) {
			hang.Reset(limit)
		}
	}
	return ctx, observe, func() {
		hang.Stop()
		cancel(nil)
	}
}

// limitHint names the flag that sets HangAfter. The wallets' scenarios have none.
func (p *player) limitHint() string {
	if p.usesWallets() {
		return ""
	}
	return " (--hang-after)"
}

// retry repeats try until it succeeds. After HangAfter it returns the last error.
func (p *player) retry(ctx context.Context, try func() error) error {
	return within(ctx, p.HangAfter, try)
}

// await is retry for a promise of the product. Reaching the limit is a violation.
func (p *player) await(ctx context.Context, expected string, try func() error) error {
	if err := p.retry(ctx, try); err != nil {
		return &Violation{expected, fmt.Errorf("not within %s%s: %w", p.HangAfter, p.limitHint(), err)}
	}
	return nil
}

func within(ctx context.Context, limit time.Duration, try func() error) error {
	for deadline := time.Now().Add(limit); ; {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if !delay.Wait(ctx, 300*time.Millisecond) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

func need(condition bool, format string, args ...any) error {
	if condition {
		return nil
	}
	return fmt.Errorf(format, args...)
}
