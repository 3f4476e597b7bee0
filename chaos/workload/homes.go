package workload

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// tryRegions returns the regions to which a client sends its own try, in order, until one is the account's home.
//
// Such a try has no epoch, so a region that was failed over and still runs would accept it. Under --survive region that can happen
// in any fault, and the client therefore asks a coordinator for the home, as docs/reference/native-api.md requires.
func (s *lane) tryRegions(ctx context.Context, l leg) ([]int, error) {
	first := s.home(l.account)
	both := []int{first, 1 - first}
	if !s.o.Survive {
		return both, nil
	}
	values, err := s.clients[s.at][0].Read(ctx, &client.ReadRequest{Participant: l.member.Registered, Accounts: []string{l.account}})
	if status.Code(err) == codes.NotFound { // The participant is shared or pinned.
		return both, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the home of %s: %w", l.account, err)
	}
	for _, value := range values {
		for i, region := range s.d.Regions {
			if value.GetError() == "" && value.GetRegion() == region.Name {
				return []int{i}, nil
			}
		}
	}
	return nil, fmt.Errorf("read the home of %s: the answer is %v", l.account, values)
}
