package core

import (
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Action is what a request needs next. Only Execute changes anything, and it may run any number of times.
// Every action except Finish can also be answered with Failed.
type Action interface{ isAction() }

// Read reads accounts in their home regions, in one round trip. Without IDs it needs none. Its answer is Loaded.
type Read struct{ IDs []string }

// Screen applies the risk rules. Its answer is Screened.
type Screen struct {
	Payment payment.Request
	// ID is the same for every repeat of the payment. Recipient is empty unless it is a transfer.
	ID, Recipient string
}

// LookUp asks the coordinator for a transaction, and starts nothing. Its answer is Found, NotFound or InDoubt.
type LookUp struct {
	Gid string
	// Region is named in an error. It may be empty.
	Region string
}

// Execute starts or joins a transaction, and waits until it has ended or the client's time is over. Its answer is Executed.
type Execute struct {
	Tx     client.Tx
	Region string
	// IsReceipt gives the transaction a short time of its own, because it may start when the client's is over.
	IsReceipt bool
	// MayAnswerAtCommit means that the transaction itself stores all that a repeat needs, so its confirms need not be awaited.
	MayAnswerAtCommit bool
	// Survives means that the commit survives the loss of its region.
	Survives bool
}

// RequiresEpoch reports whether the coordinator refuses to start the transaction if a slot has moved since the request has read it.
func (e Execute) RequiresEpoch() bool {
	return e.Tx.Labels[epochLabel] != "" || e.Tx.Labels[homesLabel] != ""
}

// Ask puts questions to the participant; see questions.go. Its answer is Replied, with at least one reply.
type Ask struct {
	Questions []string
	// EveryRegion asks all regions. Otherwise, the one question goes to the owner of its first hash tag.
	EveryRegion bool
}

// Finish ends the pass. If Err is ErrBusy, the caller may begin another.
type Finish struct {
	// Result has the type that the Intent names.
	Result any
	Err    error
}

func (Read) isAction()    {}
func (Screen) isAction()  {}
func (LookUp) isAction()  {}
func (Execute) isAction() {}
func (Ask) isAction()     {}
func (Finish) isAction()  {}

// AnswerKind says how an action has ended.
type AnswerKind string

// The kinds of answer.
const (
	Loaded   AnswerKind = "loaded"
	Screened AnswerKind = "screened"
	Found    AnswerKind = "found"
	NotFound AnswerKind = "not found"
	// InDoubt means that a failed region may have decided the transaction. A repeat can still commit it.
	InDoubt  AnswerKind = "in doubt"
	Executed AnswerKind = "executed"
	Replied  AnswerKind = "replied"
	// Failed says nothing about the outcome: a transaction may have committed.
	Failed AnswerKind = "failed"
)

// Answer is the result of an action. Each field is set only for the kinds that it names.
type Answer struct {
	Kind AnswerKind
	// Accounts is for Loaded.
	Accounts View
	// Denied is for Screened. It names the problem with which the payment must be refused, or is empty.
	Denied string
	// Transaction is for Found and Executed.
	Transaction client.State
	// AsSent is for Executed. It is false if another request has submitted the gid with another stamp.
	AsSent bool
	// AtCommit is for an Execute with MayAnswerAtCommit. It asks to answer the client although confirms are still on their way.
	AtCommit bool
	// Replies is for Replied.
	Replies []*client.AccountValue
	// Err is for Failed and InDoubt. It is the problem to show to the client.
	Err error
}
