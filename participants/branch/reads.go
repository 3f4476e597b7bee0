package branch

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// readRoute serves the coordinator's Accounts.Read. A participant that registers it on its own mux replaces the SDK's.
const readRoute = "POST " + protocol.Read

// homeReader is a Movable that can serve readRoute, as those of package replicated do.
type homeReader interface {
	// ReadHomes returns the states of the accounts whose home is this database, and null for those that are not open.
	ReadHomes(ctx context.Context, ids []string) (map[string]json.RawMessage, error)
}

// serveReads takes a function that returns the database of an account.
func (p *Participant) serveReads(databaseOf func(id string) (*Participant, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var ids []string
		err := readJSON(w, r, &ids)
		var states map[string]json.RawMessage
		if err == nil {
			states, err = readHomes(r.Context(), ids, databaseOf)
		}
		p.answer(w, "read", states, err)
	})
}

func readHomes(ctx context.Context, ids []string, databaseOf func(id string) (*Participant, error)) (map[string]json.RawMessage, error) {
	if len(ids) > batching.MaxKeys {
		return nil, fmt.Errorf("%w: %d accounts were requested; the limit is %d", barrier.ErrInvalid, len(ids), batching.MaxKeys)
	}
	byDatabase := map[*Participant][]string{}
	for _, id := range ids {
		database, err := databaseOf(id)
		if err != nil {
			return nil, err
		}
		byDatabase[database] = append(byDatabase[database], id)
	}
	states := map[string]json.RawMessage{}
	for database, ids := range byDatabase {
		reader, canRead := database.movable.(homeReader)
		if !canRead {
			return nil, fmt.Errorf("%w: this participant does not serve reads of its accounts", barrier.ErrInvalid)
		}
		found, err := reader.ReadHomes(ctx, ids)
		if err != nil {
			return nil, err
		}
		maps.Copy(states, found)
	}
	return states, nil
}
