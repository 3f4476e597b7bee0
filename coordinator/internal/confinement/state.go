// Package confinement keeps a restored deployment away from the participants of its original, which may still be running.
//
// A restore writes a random token into each participant's database that it loads. The original's databases cannot have that token.
// While the deployment has a State, it calls only databases with one of its tokens, and the addresses that an operator has taken over.
// The callers enforce that, so it holds for every participant and with any credentials.
package confinement

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

const (
	// Runbook is the page of the manual for a refusal.
	Runbook = "backup.md#a-restored-deployment-is-confined"
	// TakeOverPath takes a Takeover as a POST, in a deployment without an arbiter.
	TakeOverPath = "/v1/backup/take-over"

	table, row = "confinement", "state"
	// releasedTable has a row for each token whose confinement has ended.
	releasedTable = "confinement-released"
	// Key is the State's key, for a restore that writes it into a snapshot.
	Key = arbiter.Prefix + "table/" + table + "/" + row
)

// State is in the arbiter of a confined deployment, or in its etcd if it has no arbiter.
type State struct {
	// IsCopy means that the original is known to remain. Only an operator ends such a confinement.
	IsCopy bool `json:"copy,omitempty"`
	// Cluster is the etcd cluster for which Tokens and Addresses hold. A restore of this deployment does not inherit them.
	Cluster   uint64   `json:"cluster,string,omitempty"`
	Tokens    []string `json:"tokens,omitempty"`
	Addresses []string `json:"addresses,omitempty"`

	revision int64
}

// Read returns nil unless the deployment is confined.
func Read(ctx context.Context, store *arbiter.Arbiter) (*State, error) {
	stored, err := store.Get(ctx, table, row)
	if err != nil || stored.Rev == 0 {
		return nil, err
	}
	s := &State{revision: stored.Rev}
	if err := json.Unmarshal(stored.Value, s); err != nil {
		return nil, fmt.Errorf("decode %s: %w", Key, err)
	}
	cluster, err := store.ClusterID(ctx)
	if s.Cluster != cluster {
		s.Cluster, s.Tokens, s.Addresses = cluster, nil, nil
	}
	return s, err
}

func (s *State) write(ctx context.Context, store *arbiter.Arbiter) error {
	value, err := json.Marshal(s)
	if err == nil {
		s.revision, err = store.Put(ctx, table, arbiter.Row{Key: row, Value: value, Rev: s.revision})
	}
	return err
}

// end leaves proof for each region. A missing State proves nothing, because the arbiter may have been restored again.
func (s *State) end(ctx context.Context, store *arbiter.Arbiter) error {
	for _, token := range s.Tokens {
		_, err := store.Put(ctx, releasedTable, arbiter.Row{Key: token, Value: []byte("{}")})
		if exists := errors.Is(err, arbiter.ErrChanged); err != nil && !exists {
			return fmt.Errorf("record the end of the confinement: %w", err)
		}
	}
	return store.Delete(ctx, table, row, s.revision)
}

func wasReleased(ctx context.Context, store *arbiter.Arbiter, token string) (bool, error) {
	stored, err := store.Get(ctx, releasedTable, token)
	return stored.Rev != 0, err
}

// Takeover is an operator's permission to call some addresses, or with All any address.
type Takeover struct {
	Addresses []string `json:"addresses,omitempty"`
	All       bool     `json:"all,omitempty"`
}

func (t Takeover) String() string {
	if t.All {
		return "every participant"
	}
	return strings.Join(t.Addresses, ", ")
}

// Check validates the request.
func (t Takeover) Check() error {
	const addressesMax, bytesMax = 100, 500
	if t.All == (len(t.Addresses) > 0) || len(t.Addresses) > addressesMax {
		return fmt.Errorf("give either 1 to %d addresses, or all", addressesMax)
	}
	for _, address := range t.Addresses {
		if _, rest, _ := strings.Cut(address, ":"); strings.Trim(rest, "/") == "" || len(address) > bytesMax || strings.ContainsAny(address, "@? ") {
			return fmt.Errorf("an address must be a base URL or HOST:PORT of at most %d bytes, without credentials", bytesMax)
		}
	}
	return nil
}

// Apply stores the permission. It does nothing in a deployment that is not confined.
func (t Takeover) Apply(ctx context.Context, store *arbiter.Arbiter) error {
	s, err := Read(ctx, store)
	if err != nil || s == nil {
		return err
	}
	if t.All {
		return s.end(ctx, store)
	}
	s.Addresses = slices.Compact(slices.Sorted(slices.Values(append(s.Addresses, t.Addresses...))))
	return s.write(ctx, store)
}
