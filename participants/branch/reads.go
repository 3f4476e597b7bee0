package branch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// readRoute serves the coordinator's Accounts.Read. A participant that registers it on its own mux replaces the SDK's.
const readRoute = "POST " + protocol.Read

// homeReader is a Movable that can serve readRoute, as those of package replicated do.
type homeReader interface {
	// ReadHomes returns the accounts whose home is this database. The state of one that is not open is null.
	ReadHomes(ctx context.Context, ids []string, listsHolds bool) (map[string]protocol.Reading, error)
}

// serveReads takes a function that returns the database of an account.
func (p *Participant) serveReads(databaseOf func(id string) (*Participant, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var ids []string
		err := readJSON(w, r, &ids)
		listsHolds := r.Header.Get(protocol.ListHoldsHeader) == "true"
		var readings map[string]protocol.Reading
		if err == nil {
			readings, err = readHomes(r.Context(), ids, listsHolds, databaseOf)
		}
		if listsHolds {
			p.answer(w, "read", slices.AppendSeq([]protocol.Reading{}, maps.Values(readings)), err)
			return
		}
		states := make(map[string]json.RawMessage, len(readings))
		for id, reading := range readings {
			states[id] = reading.State
		}
		p.answer(w, "read", states, err)
	})
}

// heldAccountOf returns the value of protocol.HeldAccountHeader for a call's error, or "".
func heldAccountOf(err error) string {
	refusal, isHeld := errors.AsType[interface {
		error
		HeldAccount() string
	}](err)
	if !isHeld {
		return ""
	}
	return url.QueryEscape(refusal.HeldAccount())
}

func readHomes(ctx context.Context, ids []string, listsHolds bool, databaseOf func(id string) (*Participant, error)) (map[string]protocol.Reading, error) {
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
	readings := map[string]protocol.Reading{}
	for database, ids := range byDatabase {
		reader, canRead := database.movable.(homeReader)
		if !canRead {
			return nil, fmt.Errorf("%w: this participant does not serve reads of its accounts", barrier.ErrInvalid)
		}
		found, err := reader.ReadHomes(ctx, ids, listsHolds)
		if err != nil {
			return nil, err
		}
		maps.Copy(readings, found)
	}
	return readings, nil
}
