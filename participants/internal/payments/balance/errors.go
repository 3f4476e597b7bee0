package balance

import (
	"errors"
	"regexp"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// asProblem converts a refusal of an operation on the account id, and an untrusted database. It returns other errors unchanged.
func asProblem(err error, id string) error {
	if errors.Is(err, barrier.ErrUntrusted) && !core.Retryable(err) {
		return payment.NewProblem("region_unavailable", "", err.Error())
	}
	if reason, ok := errors.AsType[core.Refusal](err); ok {
		return reason.Problem(id)
	}
	return err
}

var capPattern = regexp.MustCompile(`account_at_risk: .* has used \d+ of its cap of \d+`)

// coordinatorProblem converts an error of the coordinator. region is the one that was asked for a transaction, if any.
func coordinatorProblem(region string, err error) error {
	text := core.WithoutAddresses(status.Convert(err).Message())
	if status.Code(err) == codes.InvalidArgument {
		return core.InvalidProblem("", "the coordinator rejected the transaction: %s", text)
	}
	if match := capPattern.FindString(text); match != "" {
		return core.RecoveryProblem("the at-risk policy limits an account until its failed region has recovered (%s)", match)
	}
	problem := core.InDoubtProblem
	if client.InDoubt(err) {
		problem = core.RecoveryProblem
	}
	if region != "" {
		return problem("region %s coordinates the transaction and gave no outcome: %s", region, text)
	}
	return problem("coordinator: %s", text)
}
