package client

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

// Find returns up to limit transactions with a label: this region's open ones, then every region's finished ones that it has
// replicated and still keeps (--keep-finished). An empty result therefore does not prove that a request never ran.
func (c *Client) Find(ctx context.Context, name, value string, limit int) ([]State, error) {
	request := &apipb.ListRequest{Labels: map[string]string{name: value}}
	var found []State
	seen := map[string]bool{}
	for len(found) < limit {
		request.PageSize = uint32(min(limit-len(found), 1000))
		page, next, err := c.List(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, tx := range page {
			if got, ok := tx.GetLabels()[name]; !ok || got != value {
				return nil, status.Error(codes.Unimplemented, "the coordinator's release cannot search by label; upgrade it")
			}
			if !seen[tx.GetGid()] {
				seen[tx.GetGid()] = true
				found = append(found, tx)
			}
		}
		if next == "" {
			break
		}
		request.PageToken = next
	}
	return found, nil
}
