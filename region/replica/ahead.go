package replica

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/eventlog"
)

// ahead reads a partition while what was read before is being applied: with a long way to the broker, reading and applying
// in turns would add up. One answer is on its way at most beside the one that is worked at.
type ahead struct {
	ctx     context.Context
	out     chan gave
	end     context.CancelFunc
	readers sync.WaitGroup
}

// gave is what one read gave.
type gave struct {
	chunk eventlog.Chunk
	err   error
	// isPoll means that the origin's journal has answered instead of Kafka, with polled.
	isPoll bool
	polled []record.Event
}

// readAhead begins; the reader is its own from now on.
func readAhead(ctx context.Context, r *eventlog.Reader) *ahead {
	rctx, end := context.WithCancel(ctx)
	a := &ahead{ctx: rctx, out: make(chan gave), end: end}
	a.readers.Go(func() {
		defer r.Close()
		for failures := 0; rctx.Err() == nil; {
			c, err := r.Read(rctx)
			a.give(gave{chunk: c, err: err})
			if err == nil {
				failures = 0
				continue
			}
			delay.Wait(rctx, min(100*time.Millisecond<<min(failures, 4), time.Second))
			failures++
		}
	})
	return a
}

func (a *ahead) give(answer gave) {
	select {
	case a.out <- answer:
	case <-a.ctx.Done():
	}
}

// poll reads the origin's journal once, beside Kafka.
func (a *ahead) poll(read func(context.Context) ([]record.Event, error)) {
	a.readers.Go(func() {
		events, err := read(a.ctx)
		a.give(gave{isPoll: true, polled: events, err: err})
	})
}

// errNoAnswerYet means that a read is still waiting for messages.
var errNoAnswerYet = errors.New("the read has not ended")

// next gives the next answer, in the order of the reads; an error of ctx when that has ended. Either timer may be nil.
func (a *ahead) next(ctx context.Context, retry, pollDue <-chan time.Time) gave {
	select {
	case <-retry:
		return gave{err: errNoAnswerYet}
	case <-pollDue:
		return gave{err: errNoAnswerYet}
	case answer := <-a.out:
		return answer
	case <-ctx.Done():
		return gave{err: context.Cause(ctx)}
	}
}

// close ends the reading and waits for it.
func (a *ahead) close() {
	a.end()
	a.readers.Wait()
}
