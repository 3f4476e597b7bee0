package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

const (
	retentionTable = "retention"
	// retentionInterval is the longest time between compactions. A shorter retention period shortens it.
	retentionInterval = 5 * time.Minute
	// pausedInterval replaces it after a run that did not finish, so that status shows the current reason.
	pausedInterval = 5 * time.Second
)

// RetentionStatus describes the compaction of one region's participants.
type RetentionStatus struct {
	// BeforeMillis is the time before which entries and barrier rows are compacted, in Unix milliseconds.
	BeforeMillis int64 `json:"before_ms,omitempty"`
	// Paused says why the last run did not finish.
	Paused string `json:"paused,omitempty"`
}

// Retention compacts the history of one region's participants. Several coordinators may run it at once.
type Retention struct {
	// Service returns a service for the current regions.
	Service func() *Service
	// Active reports whether this coordinator should do the work.
	Active func() bool
	// Keep is the retention period. With 0, participants only count their slot digests.
	Keep time.Duration
	Log  *slog.Logger
}

// Run works until ctx ends.
func (r *Retention) Run(ctx context.Context) {
	interval := retentionInterval
	if r.Keep > 0 {
		interval = min(interval, max(r.Keep/4, time.Second))
	}
	due, wasActive, paused := time.Now().Add(interval), false, ""
	for delay.Sleep(ctx, min(interval, pausedInterval)) == nil {
		active := r.Active()
		if active && !wasActive {
			paused = r.storedPause(ctx)
		}
		if wasActive = active; !active || paused == "" && time.Now().Before(due) {
			continue
		}
		err := r.runOnce(ctx)
		tasks.RoundEnded(ctx, err)
		if err != nil && paused == "" && ctx.Err() == nil {
			r.Log.Warn("the participants' history was not compacted; retrying", "err", err)
		}
		due, paused = time.Now().Add(interval), because(err)
	}
}

// storedPause returns the reason that an earlier coordinator has left, or why it could not be read.
func (r *Retention) storedPause(ctx context.Context) string {
	s := r.Service()
	var status RetentionStatus
	if err := s.deployment().readRow(ctx, retentionTable, s.Region, &status); err != nil {
		return err.Error()
	}
	return status.Paused
}

func (r *Retention) runOnce(ctx context.Context) error {
	s := r.Service()
	databases, err := s.deployment().compactingDatabases(ctx)
	if err != nil || len(databases) == 0 {
		return err
	}
	var status RetentionStatus
	if err := s.deployment().readRow(ctx, retentionTable, s.Region, &status); err != nil {
		return err
	}
	var request history.Compaction
	if r.Keep > 0 {
		request.BeforeMillis = time.Now().Add(-r.Keep).UnixMilli()
	}
	for _, p := range databases {
		if endpoint := p.Endpoints[s.Region]; endpoint != "" {
			request.ReplaceRows = p.ReplacesRows
			if failed := r.compact(ctx, s, p.Name, endpoint, request); failed != nil {
				err = errors.Join(err, fmt.Errorf("participant %s: %w", p.Name, failed))
			}
		}
	}
	if err == nil {
		status = RetentionStatus{BeforeMillis: max(status.BeforeMillis, request.BeforeMillis)}
	} else {
		status.Paused = text.Shorten(err.Error(), 300)
	}
	return errors.Join(err, s.editor().writeRow(ctx, retentionTable, s.Region, status))
}

func (r *Retention) compact(ctx context.Context, s *Service, name, endpoint string, request history.Compaction) error {
	for {
		if err := s.checkCompactable(ctx); err != nil {
			return err
		}
		done, err := history.Ask[history.Progress](ctx, s.participantCalls().historyAt(endpoint), history.DoCompact, request)
		if done.Entries+done.BarrierRows > 0 {
			r.Log.Info("history compacted", "participant", name, "entries", done.Entries, "barrier_rows", done.BarrierRows)
		}
		if err != nil || !done.More {
			return err
		}
	}
}

// addRetention completes the regions whose participants compact their history.
func (s Monitor) addRetention(ctx context.Context, regions []Region) {
	for i := range regions {
		if err := s.readRow(ctx, retentionTable, regions[i].Region, &regions[i].Retention); err != nil {
			regions[i].Retention.Paused = "its state could not be read: " + err.Error()
		} else if regions[i].Status == nil && regions[i].Retention.Paused != "" { // Only its own coordinators update the reason.
			regions[i].Retention.Paused = "its coordinators do not answer"
		}
	}
}

// withoutFailedRegions leaves out the regions that --survive region has put out, until their links and servers work again.
func (s *Service) withoutFailedRegions(ctx context.Context) (*Service, error) {
	ctx, cancel := s.deployment().within(ctx)
	defer cancel()
	roster, _, err := s.Arbiter.Roster(ctx)
	if err != nil || roster.IsOut(s.Region) || !slices.ContainsFunc(s.File.Names(), roster.IsOut) {
		return s, err
	}
	reports, err := s.Arbiter.Reports(ctx, nil)
	if err != nil {
		return nil, err
	}
	silent := s.Monitor().Unreachable(ctx, s.Region, adminclient.Silence)
	var failed []string
	for _, name := range s.File.Names() {
		if !roster.IsOut(name) {
			continue
		}
		isDown := slices.Contains(silent, name) || survival.AreCutOff(s.Region, name, reports)
		if !isDown {
			if isDown, err = s.Monitor().lacksServer(ctx, name); err != nil {
				return nil, err
			}
		}
		if isDown {
			failed = append(failed, name)
		}
	}
	return s.without(failed), nil
}

// checkCompactable fails while a recovery or a repair may need old entries. No posting is repeated even if it passes wrongly.
func (s *Service) checkCompactable(ctx context.Context) error {
	s, err := s.withoutFailedRegions(ctx)
	if err != nil {
		return err
	}
	dep, owners, err := s.deployment().membership(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return awaitsHandBack(dep, o) || o.Status != slot.Active }) {
		return errors.New("slots are moving or have not recovered")
	}
	status, err := s.Monitor().Status(ctx)
	if err != nil {
		return err
	}
	findings, err := s.Drift().Findings(ctx, false)
	if err != nil {
		return err
	} else if findings = differences(findings); len(findings) > 0 {
		return fmt.Errorf("%d drift findings are unresolved", len(findings))
	}
	// These are silent regions, replication lag, unapplied effects and blocked accounts. A slow drift scan needs compaction, not a pause.
	if problems := issues(status.Regions, "", DriftStatus{}); len(problems) > 0 {
		return errors.New(problems[0].Summary)
	}
	for _, r := range status.Regions {
		var doubts admin.List
		if err := s.Regions.Call(ctx, r.Region, http.MethodGet, "/v1/transactions?status=in-doubt&limit=1", &doubts); err != nil {
			return fmt.Errorf("list the transactions in doubt in %s: %w", r.Region, err)
		}
		if len(doubts.Transactions) > 0 {
			return fmt.Errorf("transactions are in doubt in %s", r.Region)
		}
	}
	return nil
}
