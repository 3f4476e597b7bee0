package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	all, err := u.s.members.databasesToFill(ctx)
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
				err = u.requireNoDefinitions(ctx, p.Endpoints[region])
			}
			if err != nil {
				return fmt.Errorf("make the account definitions of %s in %s strict: %w", p.Name, region, err)
			}
		}
	}
	return nil
}

// requireNoDefinitions accepts a participant without strict definitions only if it replicates none.
func (u Unattended) requireNoDefinitions(ctx context.Context, endpoint string) error {
	_, err := u.s.members.callParticipant(ctx, http.MethodGet, endpoint, protocol.AllDefinitions, nil)
	if adminclient.HasStatus(err, http.StatusNotFound) {
		return nil
	}
	return cmp.Or(err, errors.New("it runs an older release, so a failover could lose its newest accounts; upgrade it"))
}
