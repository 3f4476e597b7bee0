package place

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// BlockedAccounts asks a participant's endpoint in this region for its blocked accounts. One that cannot block has none.
func (p *Place) BlockedAccounts(ctx context.Context, part *registry.Participant) ([]AccountProblem, error) {
	raw, err := p.roundTrip(ctx, http.MethodGet, part.Endpoints[p.cfg.Self], protocol.Blocks, nil)
	if protocol.HasStatus(err, http.StatusNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var answer struct{ Accounts []AccountProblem }
	err = json.Unmarshal(raw, &answer)
	return answer.Accounts, err
}
