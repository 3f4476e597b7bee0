package client

import (
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
)

// ReasonInDoubt is the google.rpc.ErrorInfo reason with which the coordinator reports a transaction in doubt.
const ReasonInDoubt = "IN_DOUBT"

// InDoubt reports whether a request has no outcome because a failed region may have decided its transaction. Such an error is Retryable.
func InDoubt(err error) bool {
	return slices.ContainsFunc(status.Convert(err).Details(), func(detail any) bool {
		info, ok := detail.(*errdetails.ErrorInfo)
		return ok && info.GetReason() == ReasonInDoubt
	})
}
