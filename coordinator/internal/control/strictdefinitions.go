package control

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// makeDefinitionsStrict has the participants of some regions acknowledge only confirmed definitions. It must precede the copy of
// all definitions, which then includes each one that was acknowledged without a confirmation.
func (u Unattended) makeDefinitionsStrict(ctx context.Context, regions ...string) error {
	all, err := u.s.members.databases(ctx)
	if err != nil {
		return err
	}
	body, err := json.Marshal(protocol.StrictDefinitions())
	if err != nil {
		return err
	}
	for _, p := range all {
		for _, region := range regions {
			if p.EffectivePlacement() != registry.Replicated || !strings.HasPrefix(p.Endpoints[region], "http") {
				continue
			}
			_, err := u.s.members.callParticipant(ctx, http.MethodPost, p.Endpoints[region], protocol.Strictness, body)
			if adminclient.HasStatus(err, http.StatusNotFound) {
				u.log.Warn("a participant does not wait for confirmations, so a failover can lose its newest definitions; upgrade it", "participant", p.Name, "in", region)
			} else if err != nil {
				return fmt.Errorf("make the account definitions of %s in %s strict: %w", p.Name, region, err)
			}
		}
	}
	return nil
}
