package retries

import (
	"context"
	"fmt"
	"regexp"
	"time"
)

// nextStep matches the start of each step of region recover.
var nextStep = regexp.MustCompile(`^step \d+ of \d+:`)

// limitSteps returns a context that ends when one step of a command exceeds limit. observe takes each line of the command's output.
func limitSteps(parent context.Context, limit time.Duration) (ctx context.Context, observe func(line string), stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	hang := time.AfterFunc(limit, func() { cancel(fmt.Errorf("a step took longer than %s (--hang-after)", limit)) })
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
