package control

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the reads and requests that several tasks share.

func (s *Service) owners(ctx context.Context) (*slot.Map, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	return s.Arbiter.Owners(ctx)
}

func (s *Service) getFromParticipant(ctx context.Context, endpoint, path string, timeout time.Duration, out any) error {
	raw, err := adminclient.Send(ctx, s.participants(timeout), "", http.MethodGet, strings.TrimSuffix(endpoint, "/")+path, nil, adminclient.MaxScanBytes)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

func (s *Service) callParticipant(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error) {
	return adminclient.Send(ctx, s.participants(5*time.Minute), "", method, strings.TrimSuffix(endpoint, "/")+path, body, adminclient.MaxBytes)
}

func (s *Service) inFile(field string, regions ...string) error {
	for _, name := range regions {
		if _, ok := s.File.Regions[name]; !ok {
			return invalid(field, "%q is not in the regions file, which has %s", name, strings.Join(s.File.Names(), ", "))
		}
	}
	return nil
}

// Participants lists the registered participants.
func (s *Service) Participants(ctx context.Context) ([]registry.Participant, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return nil, err
	}
	return append([]registry.Participant{}, table.All()...), nil
}

func (s *Service) historyAt(endpoint string) history.Endpoint {
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		if !history.MayTakeLong(path) {
			var cancel context.CancelFunc
			ctx, cancel = s.within(ctx)
			defer cancel()
		}
		return s.callParticipant(ctx, http.MethodPost, endpoint, path, body)
	}
}

func (s *Service) compactingDatabases(ctx context.Context) ([]registry.Participant, error) {
	all, err := s.databases(ctx)
	return slices.DeleteFunc(all, func(p registry.Participant) bool { return !p.Compacts }), err
}

// region asks all of a region's coordinators, because each knows only its own transactions and partitions. It counts no slots.
func (s *Service) region(ctx context.Context, name string) Region {
	return mergeStatuses(name, s.Regions.Statuses(ctx, name))
}

// inProgress describes the operation that holds the lock or has slots in transit. It returns "" if there is none.
func (s *Service) inProgress(ctx context.Context, owners *slot.Map) (string, error) {
	run, err := s.current(ctx)
	if err != nil {
		return "", err
	}
	return progressText(run, owners), nil
}

// current returns the operation that holds the lock, or nil.
func (s *Service) current(ctx context.Context) (*failover.Run, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	run, err := s.conductor(Actor{}).Load(ctx, "")
	if errors.Is(err, conduct.ErrNone) {
		return nil, nil
	}
	return &run, err
}
