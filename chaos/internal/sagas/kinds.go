package sagas

import (
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// This file lists the kinds of transaction.

const stepCount = 3

// behavior is how the participant answers a step's action.
type behavior uint8

const (
	succeeds behavior = iota
	refuses
	// hesitates answers ONGOING once, waits until Workload.Release, and stalls always.
	hesitates
	waits
	stalls
)

// kind describes a saga or a message.
type kind struct {
	name  string
	steps [stepCount]behavior
	// want is the only right outcome. It is history.None if timing decides.
	want history.Value

	isMessage, isConcurrent, isPrepared, waitsForResult bool
	// The sender of a prepared message may skip its local transaction, or stop before the submit. The check-back then decides.
	skipsLocalCommit, skipsSubmit bool

	// retryInterval defaults to a second.
	timeout, retryInterval time.Duration
	retryLimit             int
}

// flowingKinds end without the suite's help.
var flowingKinds = []kind{
	{name: "sequential saga", want: history.Committed, waitsForResult: true},
	{name: "direct message", want: history.Committed, isMessage: true},
	{name: "refused saga", want: history.Aborted, steps: [stepCount]behavior{2: refuses}, waitsForResult: true},
	{name: "concurrent saga", want: history.Committed, steps: [stepCount]behavior{1: hesitates}, isConcurrent: true},
	{name: "prepared message", isMessage: true, isPrepared: true, timeout: 3 * time.Second},
	{name: "saga that times out", want: history.Aborted, steps: [stepCount]behavior{1: stalls}, timeout: 2 * time.Second},
	{name: "prepared saga", want: history.Committed, steps: [stepCount]behavior{1: hesitates}, isPrepared: true},
	{name: "message without a submit", isMessage: true, isPrepared: true, skipsSubmit: true, timeout: 2 * time.Second},
	{name: "refused concurrent saga", want: history.Aborted, steps: [stepCount]behavior{hesitates, refuses}, isConcurrent: true},
	{name: "saga that exceeds its retry limit", want: history.Aborted, steps: [stepCount]behavior{2: stalls}, retryLimit: 1},
	{name: "message without a local commit", want: history.Aborted, isMessage: true, isPrepared: true, skipsLocalCommit: true, skipsSubmit: true, timeout: 2 * time.Second},
	{name: "saga that races its timeout", steps: [stepCount]behavior{1: hesitates, 2: hesitates}, timeout: 2 * time.Second},
}

// interruptedKinds stop at their second step until Workload.Release.
var interruptedKinds = []kind{
	{name: "interrupted saga", want: history.Committed, steps: [stepCount]behavior{1: waits}},
	{name: "interrupted saga that is refused", want: history.Aborted, steps: [stepCount]behavior{1: waits, 2: refuses}},
	{name: "interrupted concurrent saga", want: history.Committed, steps: [stepCount]behavior{1: waits}, isConcurrent: true},
	{name: "interrupted message", want: history.Committed, steps: [stepCount]behavior{1: waits}, isMessage: true},
}

// longSaga is not retried during a benchmark, unless the suite makes it due.
var longSaga = kind{name: "long saga", want: history.Committed, steps: [stepCount]behavior{1: waits}, retryInterval: time.Hour}
