package reconcile

import (
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

// These types are documented in the packages that define them.
type (
	Unsent         = messages.Unsent
	OutboxAnswer   = messages.OutboxAnswer
	RowAnswer      = messages.RowAnswer
	Finished       = messages.Finished
	FinishedBranch = messages.FinishedBranch
	HeadAnswer     = messages.HeadAnswer
	FinishedAnswer = messages.FinishedAnswer
	Span           = messages.Span
	SinceAnswer    = messages.SinceAnswer
	UnreadableRow  = messages.UnreadableRow
	Asker          = remote.Asker
	Topic          = serve.Topic
	Served         = serve.Served
)

// ErrRefused means that a repair was not done, and would be refused again on the same facts.
var ErrRefused = remote.ErrRefused

// Refusal is for the errors of an Asker: Is says by it what the status that a region has answered means.
func Refusal(status int, target error) bool { return remote.Refusal(status, target) }
