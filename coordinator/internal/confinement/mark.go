package confinement

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file decides whether a coordinator is confined.

const markKey = etcdstore.Prefix + "restored"

// Mark is in a region's etcd from its restore until its deployment is no longer confined.
type Mark struct {
	// Token is in the participants' databases of the same restore.
	Token string `json:"token,omitempty"`
	// IsCopy is State.IsCopy. InPlace means that the region has taken its original's addresses.
	IsCopy  bool `json:"copy,omitempty"`
	InPlace bool `json:"in_place,omitempty"`
	// Arbiter is the etcd cluster of the original's arbiter, or 0 if there is none or it is unknown.
	Arbiter uint64 `json:"arbiter,string,omitempty"`
	// HasEntered means that the region has been confined. It stays so until its token is released.
	HasEntered bool `json:"entered,omitempty"`
}

// Write replaces the mark in a region's etcd.
func (m *Mark) Write(ctx context.Context, etcd clientv3.KV) error {
	value, err := json.Marshal(m)
	if err == nil {
		_, err = etcd.Put(ctx, markKey, string(value))
	}
	if err != nil {
		return fmt.Errorf("mark the etcd as restored: %w", err)
	}
	return nil
}

// WriteRestored is Write for a restore. The backup of a confined deployment stays confined, even at its own addresses.
func (m *Mark) WriteRestored(ctx context.Context, snapshot clientv3.KV) error {
	earlier, err := readMark(ctx, snapshot)
	if err != nil {
		return fmt.Errorf("read %s in the backup: %w", markKey, err)
	}
	if earlier != nil && (earlier.HasEntered || earlier.IsCopy) {
		m.InPlace = false
		if m.Arbiter == 0 { // No arbiter keeps the State of a single region.
			m.IsCopy = m.IsCopy || earlier.IsCopy
		}
	}
	return m.Write(ctx, snapshot)
}

func readMark(ctx context.Context, etcd clientv3.KV) (*Mark, error) {
	got, err := etcd.Get(ctx, markKey)
	if err != nil || len(got.Kvs) == 0 {
		return nil, err
	}
	m := &Mark{}
	return m, json.Unmarshal(got.Kvs[0].Value, m)
}

var errOriginalsArbiter = errors.New("this region was restored as a copy, but its regions file leads to the original's arbiter; nothing was changed. Restore an arbiter for the copy")

// isConfined decides for a starting coordinator that was not released. mark and state may be nil. hasServed means that its etcd continues where it last served.
func isConfined(mark *Mark, state *State, cluster uint64, hasServed bool) (bool, error) {
	switch {
	case mark != nil && mark.IsCopy && mark.Arbiter == cluster:
		return false, errOriginalsArbiter
	case state != nil && state.IsCopy:
		return true, nil
	case mark == nil:
		return state != nil && !hasServed, nil
	case mark.InPlace:
		return false, nil
	case state != nil:
		return true, nil
	}
	// On the original's arbiter there is only one deployment, and that arbiter refuses the region's previous stores.
	isOnAnotherArbiter := mark.Arbiter != 0 && mark.Arbiter != cluster
	return mark.HasEntered || mark.IsCopy || isOnAnotherArbiter, nil
}

// Member is a coordinator's part in the confinement. Set its fields, call Enter before any request to a participant, and then Run.
type Member struct {
	Etcd  clientv3.KV
	Store *arbiter.Arbiter
	Log   *slog.Logger
	// Deployment is the ID in the arbiter, or "" without one.
	Deployment string
	// IsSingleRegion means that Store is in Etcd.
	IsSingleRegion bool

	hasNoState bool
	mark       *Mark
	state      atomic.Pointer[State]
}

// State returns nil unless this coordinator is confined.
func (m *Member) State() *State { return m.state.Load() }

// Enter fails if the coordinator must not start.
func (m *Member) Enter(ctx context.Context, hasServed bool) error {
	for {
		if err := m.enter(ctx, hasServed); !errors.Is(err, arbiter.ErrChanged) {
			return err
		}
	}
}

func (m *Member) enter(ctx context.Context, hasServed bool) (err error) {
	if m.mark, err = readMark(ctx, m.Etcd); err != nil {
		return fmt.Errorf("read %s: %w", markKey, err)
	}
	state, err := Read(ctx, m.Store)
	if state == nil && m.IsSingleRegion && errors.Is(err, rpctypes.ErrPermissionDenied) {
		return m.enterWithoutState(err)
	}
	if err != nil || m.mark == nil && state == nil {
		return err
	}
	if state == nil {
		if isReleased, err := wasReleased(ctx, m.Store, m.mark.Token); err != nil || isReleased {
			return err
		}
	}
	cluster, err := m.Store.ClusterID(ctx)
	if err != nil {
		return err
	}
	if confined, err := isConfined(m.mark, state, cluster, hasServed); !confined {
		return err
	}
	if own, err := identity.Deployment(ctx, m.Etcd); err != nil {
		return err
	} else if m.mark != nil && own != "" && own != m.Deployment { // It must not confine another deployment.
		return fmt.Errorf("this region was restored for deployment %s, but its arbiter has %q; restore both with the same --as-copy. Nothing was changed", own, m.Deployment)
	}
	m.mark = cmp.Or(m.mark, &Mark{})
	m.mark.Token = cmp.Or(m.mark.Token, "restore-"+rand.Text()) // A blank etcd needs one only for its release.
	if err := m.join(ctx, cmp.Or(state, &State{Cluster: cluster})); err != nil {
		return err
	}
	m.Log.Warn("this deployment was restored, so it calls only the participants that were restored with it", "runbook", "docs/"+Runbook)
	m.mark.HasEntered = true
	return m.mark.Write(ctx, m.Etcd)
}

// enterWithoutState is for an etcd role that has only the region's own prefix. A single region gets a State only through its mark,
// which stays until the State is gone. So the mark alone decides.
func (m *Member) enterWithoutState(denied error) error {
	if m.mark != nil && (!m.mark.InPlace || m.mark.HasEntered) {
		return fmt.Errorf("%w; a restored copy also needs readwrite access to /lockstep-arbiter/ under its etcd prefix", denied)
	}
	m.hasNoState = true
	return nil
}

// join adds this region's token to the state, and puts that in force.
func (m *Member) join(ctx context.Context, state *State) error {
	if !slices.Contains(state.Tokens, m.mark.Token) {
		state.Tokens = append(state.Tokens, m.mark.Token)
		state.IsCopy = state.IsCopy || m.mark.IsCopy
		if err := state.write(ctx, m.Store); err != nil {
			return err
		}
	}
	m.state.Store(state)
	return nil
}

const followEvery = 2 * time.Second

// Run follows the state until ctx ends. The coordinator's stores must have been admitted.
func (m *Member) Run(ctx context.Context) {
	for !m.hasNoState {
		err := m.follow(ctx)
		tasks.RoundEnded(ctx, err)
		if err != nil { // Status reports an etcd or an arbiter that does not answer.
			m.Log.Debug("could not check whether the deployment is confined", "err", err)
		}
		if !delay.Wait(ctx, clock.UntilTick(followEvery)) {
			return
		}
	}
}

func (m *Member) follow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*followEvery)
	defer cancel()
	switch state, err := Read(ctx, m.Store); {
	case err != nil:
		return err
	case state != nil && m.State() != nil:
		return m.join(ctx, state)
	case state != nil && !state.IsCopy: // This coordinator is the original's, or has its place. So is the arbiter that it uses.
		m.Log.Warn("the restored arbiter has replaced this deployment's own, so it is not confined")
		return state.end(ctx, m.Store)
	case state == nil && m.mark != nil:
		return m.followMissingState(ctx)
	}
	return nil
}

// followMissingState deletes the mark, unless this region is confined and was not released. It then writes the State again.
func (m *Member) followMissingState(ctx context.Context) error {
	if err := m.requireOwnArbiter(ctx); err != nil {
		return err
	}
	isReleased, err := wasReleased(ctx, m.Store, m.mark.Token)
	if err != nil {
		return err
	}
	if last := m.State(); last != nil && !isReleased {
		cluster, err := m.Store.ClusterID(ctx)
		if err != nil {
			return err
		}
		return m.join(ctx, &State{Cluster: cluster, IsCopy: last.IsCopy})
	}
	if _, err := m.Etcd.Delete(ctx, markKey); err != nil {
		return err
	}
	m.mark = nil
	m.state.Store(nil)
	return nil
}

// requireOwnArbiter fails if the arbiter has lost its data, or belongs to another deployment.
func (m *Member) requireOwnArbiter(ctx context.Context) error {
	if m.Deployment == "" {
		return nil
	}
	found, err := m.Store.Identity(ctx)
	if err == nil && found.ID != m.Deployment {
		return fmt.Errorf("the arbiter now has deployment %s", found.ID)
	}
	return err
}
