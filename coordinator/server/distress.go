package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/topology"
	"github.com/lockstep-tx/lockstep/region/workhealth"
)

// This file tells status, through the arbiter, why this coordinator does not answer.

// noted makes a step of the start leave its failure in the arbiter.
func (s *Server) noted(step func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		failure := step(ctx)
		if failure == nil || s.cfg.RegionsFile == "" || ctx.Err() != nil {
			return failure
		}
		if err := s.noteFailedStart(ctx, failure); err != nil {
			s.log.Warn("lockstep region status will not show why this start has failed", "err", err)
		}
		return failure
	}
}

func (s *Server) noteFailedStart(ctx context.Context, failure error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	file, err := topology.Load(s.cfg.RegionsFile, s.cfg.ArbiterEndpoints...)
	if err != nil {
		return err
	}
	client, err := services.Arbiter(ctx, file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	store := arbiter.New(client, s.log)
	if deployment, err := store.Deployment(ctx); err != nil || deployment.Index(s.cfg.Region) == 0 {
		return err
	}
	return s.writeDistress(ctx, store, fmt.Errorf("its start has failed: %w", failure))
}

// writeDistress withdraws this coordinator's message if cause is nil.
func (s *Server) writeDistress(ctx context.Context, store *arbiter.Arbiter, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	message := health.Distress{Address: s.hostAndAdminPort(), AtMillis: time.Now().UnixMilli()}
	if cause != nil {
		message.Cause = text.ShortenCause(access.MaskURLs(cause.Error()), 300)
	}
	return message.Write(ctx, store, s.cfg.Region)
}

// watchDescriptors uses the open connection to the arbiter. It also withdraws the message of an earlier start.
func (s *Server) watchDescriptors(ctx context.Context) {
	for mayHaveMessage := true; ; {
		if lack := workhealth.CheckDescriptors(); lack != nil || mayHaveMessage {
			err := s.writeDistress(ctx, s.regions.arbiter, lack)
			if err != nil { // Status reports an arbiter that does not answer.
				s.log.Debug("could not update this coordinator's message for status", "err", err)
			}
			mayHaveMessage = lack != nil || err != nil
			tasks.RoundEnded(ctx, err)
		} else {
			tasks.RoundEnded(ctx, nil)
		}
		if !delay.Wait(ctx, clock.UntilTick(paths.ProbeEvery)) {
			return
		}
	}
}
