package api

import (
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// inDoubt answers a read of a transaction in doubt. Its stored phase is undecided, but a client may already have been told a commit.
func inDoubt(gid string) error {
	return inDoubtStatus(fmt.Sprintf("transaction %q is in doubt: a failed region may have decided it; ask again later", gid))
}

// inDoubtStatus returns an error that client.InDoubt recognizes.
func inDoubtStatus(text string) error {
	s, err := status.New(codes.Unavailable, text).WithDetails(&errdetails.ErrorInfo{Reason: client.ReasonInDoubt, Domain: "lockstep"})
	if err != nil {
		return err
	}
	return s.Err()
}
