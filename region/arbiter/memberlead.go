package arbiter

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// AvoidLeading passes the leadership on until ctx ends. It is for a member at a site without coordinators, because the leader's
// region decides in one round trip and every other region in two.
func (r *Running) AvoidLeading(ctx context.Context, period time.Duration, log *slog.Logger) {
	server := r.etcd.Server
	for seenTerm := uint64(0); ; seenTerm = server.Term() {
		if !delay.Wait(ctx, period) {
			return
		}
		if server.Term() != seenTerm { // A failover may follow an election, and must not be disturbed.
			continue
		}
		// Despite its name, this only transfers the leadership, if this member has it, to the one that has been connected longest.
		if err := server.TryTransferLeadershipOnShutdown(); err != nil {
			log.Warn("could not pass on the arbiter's leadership; trying again later", "err", err)
		}
	}
}
