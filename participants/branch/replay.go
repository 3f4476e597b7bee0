package branch

import "github.com/lockstep-tx/lockstep/region/protocol"

// ReplayPath is the route at which a participant that calls OfferReplay takes a POST; see docs/reference/participant-protocol.md.
const ReplayPath = protocol.Replay

// OfferReplay declares that the service logs whole transactions, and serves ReplayPath beside Handler.
// After a region has lost its disks, its recovery then asks the service to execute each lost transaction again.
// Call it before serving. If the participant is already registered, run lockstep participant probe.
func (p *Participant) OfferReplay() { p.replays = true }
