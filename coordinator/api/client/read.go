package client

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

// AccountValue is one region's answer for one account.
type AccountValue = apipb.AccountValue

// ReadRequest names accounts of a replicated participant.
type ReadRequest = apipb.ReadRequest

// Read fetches accounts from their home regions. If a region cannot be read, its values carry an error and the call succeeds.
func (c *Client) Read(ctx context.Context, request *ReadRequest) ([]*AccountValue, error) {
	reply, err := apipb.NewAccountsClient(c.conn).Read(ctx, request)
	return reply.GetValues(), err
}

// The messages of CopyHistory.
type (
	CopyHistoryRequest = apipb.CopyHistoryRequest
	CopyHistoryReply   = apipb.CopyHistoryReply
)

// CopyHistory is for the sidecar's adoption.
func (c *Client) CopyHistory(ctx context.Context, request *CopyHistoryRequest) (*CopyHistoryReply, error) {
	return apipb.NewHistoryTablesClient(c.conn).CopyHistory(ctx, request)
}
