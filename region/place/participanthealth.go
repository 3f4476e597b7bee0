package place

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// CheckParticipant probes a participant's endpoint in this region, with a request that reads its database if it has one.
// It also counts the blocked accounts of a movable participant.
func (p *Place) CheckParticipant(ctx context.Context, part *registry.Participant) (blocked int, err error) {
	switch endpoint := part.Endpoints[p.cfg.Self]; {
	case !isHTTP(endpoint):
		err = p.connect(ctx, endpoint)
	case part.Movable():
		accounts, err := p.BlockedAccounts(ctx, part)
		return len(accounts), err
	case part.Can != nil && part.Can.Fenced:
		_, err = p.roundTrip(ctx, http.MethodGet, endpoint, protocol.State, nil)
	default:
		_, err = Probe(ctx, p.cfg.HTTP, endpoint)
	}
	return 0, err
}

// connect checks that a gRPC endpoint accepts connections. The branch protocol has no probe over gRPC.
func (p *Place) connect(ctx context.Context, endpoint string) error {
	address, _, _ := strings.Cut(strings.TrimPrefix(endpoint, "grpcs://"), "/")
	dial := p.cfg.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}
