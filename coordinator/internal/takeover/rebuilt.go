package takeover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// rebuiltInDoubt is place.Config.Rebuilt.
func (s *Service) rebuiltInDoubt(ctx context.Context, m engine.Move) (gids []txn.Gid, failures error) {
	for _, address := range s.Regions()[m.Owner.Region].Admin {
		var list struct {
			Transactions []struct {
				Gid    txn.Gid
				Epoch  uint64
				Labels map[string]string
			}
		}
		url := fmt.Sprintf("%s/v1/transactions?status=in-doubt&limit=10000&slot=%d", address, m.Slot)
		raw, err := adminclient.Send(ctx, s.Admin, "", http.MethodGet, url, nil, adminclient.MaxBytes)
		if err == nil {
			err = json.Unmarshal(raw, &list)
		}
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		for _, tx := range list.Transactions {
			if tx.Labels[txn.RebuiltLabel] != "" && tx.Epoch == uint64(m.Owner.Epoch) {
				gids = append(gids, tx.Gid)
			}
		}
		return gids, nil
	}
	return nil, failures
}
