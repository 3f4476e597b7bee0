package engine

import (
	"fmt"
	"log/slog"
	"sync/atomic"
)

// errNoSpace is retryable and not a refusal: a write in flight when the alarm was raised may have been stored.
var errNoSpace = fmt.Errorf("%w: etcd is out of space (NOSPACE); retry with the same gid after an operator has freed space", ErrUnavailable)

// spaceAlarm releases requests that would otherwise wait for a full store. The zero value is ready to use.
type spaceAlarm struct {
	on      atomic.Bool
	signal  atomic.Pointer[chan struct{}]
	failing bool // the last sample failed
}

// raised returns a channel that is closed when the store runs out of space.
func (a *spaceAlarm) raised() chan struct{} {
	for {
		if signal := a.signal.Load(); signal != nil {
			return *signal
		}
		signal := make(chan struct{})
		a.signal.CompareAndSwap(nil, &signal)
	}
}

// update takes a sample of the store's usage. Only one goroutine may call it.
func (a *spaceAlarm) update(usage Usage, err error, log *slog.Logger) {
	if err != nil && !a.failing {
		log.Warn("cannot read etcd's size; the quota guard keeps its last state", "err", err)
	}
	if a.failing = err != nil; a.failing || a.on.Swap(usage.NoSpace) == usage.NoSpace {
		return
	}
	if usage.NoSpace {
		log.Error("etcd is out of space; writes fail until its alarm is cleared", "runbook", "docs/runbooks/etcd-full.md")
		close(a.raised())
	} else {
		log.Info("etcd accepts writes again")
		a.signal.Store(nil)
	}
}
