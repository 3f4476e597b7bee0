package control

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The scanner's election only avoids duplicate work. Two scanners at once are safe, because checkpoints and findings are written by compare-and-set.
const (
	electionKey        = arbiter.Prefix + "scanner"
	electionTTLSeconds = 10
	// scannerName keeps the scanner's checkpoint apart from that of `drift watch`.
	scannerName = "server"
	// survivorsName is that of the scans after a failover. The scanner's own checkpoint waits, so all regions are compared later.
	survivorsName            = "survivors"
	scannerTable, scannerKey = "scanner", "state"
)

// DriftStatus describes drift scanning.
type DriftStatus struct {
	// FinishedMillis is when the last complete scan finished, in Unix milliseconds. It is 0 if none has.
	FinishedMillis int64 `json:"finished_ms"`
	// SurvivorsFinishedMillis is when the last complete scan that left out the regions in Without finished. It is 0 if none has.
	SurvivorsFinishedMillis int64 `json:"survivors_finished_ms,omitempty"`
	// BehindMillis is the age that the newest compared transaction had then.
	BehindMillis int64 `json:"behind_ms,omitempty"`
	// VerifiedMillis is the Unix time before which every finished transaction has been compared, or 0. Unverified says why that is a problem.
	VerifiedMillis int64  `json:"verified_ms"`
	Unverified     string `json:"unverified,omitempty"`
	// HeldBack means that VerifiedMillis is the decision of a transaction that has not ended. Only Status and HoldBack set it.
	HeldBack bool `json:"held_back,omitempty"`
	// Excluded describes the data that the scans behind VerifiedMillis have not compared.
	Excluded []string `json:"excluded,omitempty"`
	// Loops are the background checks of old data.
	Loops []DriftLoop `json:"loops,omitempty"`
	scannerState
	// Open findings have an automatic repair. Quarantined ones need manual review.
	Open        int `json:"open"`
	Quarantined int `json:"quarantined"`
	// Passes has the progress of the background passes over all replicated accounts.
	Passes []DriftPass `json:"passes,omitempty"`
}

type scannerState struct {
	// Scanner is the coordinator that was elected most recently.
	Scanner string `json:"scanner,omitempty"`
	Repairs bool   `json:"repairs,omitempty"`
	// Paused means that slots are moving or recovering. Problem says what the latest scan could not compare.
	Paused  bool   `json:"paused,omitempty"`
	Problem string `json:"problem,omitempty"`
	// Without names the regions that have not recovered from a failover, while only the others are scanned. Paused is then set too.
	Without string `json:"without,omitempty"`
	// LeftOut names the regions that are not current under --survive region. Scans of the others count as complete.
	LeftOut string `json:"left_out,omitempty"`
	// Unreadable names the participants that no scan can compare. That needs action unless it is allowed.
	Unreadable        string `json:"unreadable,omitempty"`
	UnreadableAllowed bool   `json:"unreadable_allowed,omitempty"`
	// IntervalMillis is --drift-scan-interval. Capped means that --drift-scan-share is set.
	IntervalMillis int64 `json:"interval_ms,omitempty"`
	Capped         bool  `json:"capped,omitempty"`
}

// DriftStatus reads the scanner's state and counts the findings.
func (s Drift) DriftStatus(ctx context.Context) (out DriftStatus, err error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	finished := map[string]int64{}
	for _, name := range []string{scannerName, ""} {
		at, err := reconcile.LoadNamedCheckpoint(ctx, s.Arbiter, name)
		if err != nil {
			return out, err
		}
		if at.At > out.FinishedMillis || out.FinishedMillis == 0 && out.Passes == nil {
			out.FinishedMillis = at.At
			out.BehindMillis = max(0, at.At-at.To)
			out.Passes = driftPasses(at.Passes, time.Now())
			out.Loops = driftLoops(&at, time.Now())
		}
		finished[name] = at.At
		if at.VerifiedTo() > out.VerifiedMillis {
			out.VerifiedMillis, out.Excluded = at.VerifiedTo(), at.Excluded
		}
	}
	if err := s.readRow(ctx, scannerTable, scannerKey, &out.scannerState); err != nil {
		return out, err
	}
	if out.Without != "" {
		at, err := reconcile.LoadNamedCheckpoint(ctx, s.Arbiter, survivorsName)
		if err != nil {
			return out, err
		}
		if at.At > finished[scannerName] { // An older one is from an earlier failover.
			out.SurvivorsFinishedMillis = at.At
		}
	}
	if replacedByWatch := millis(finished[""]-finished[scannerName]) > max(verifiedAgeMax, 3*millis(out.IntervalMillis)); replacedByWatch {
		out.Unreadable = "" // Only the servers' scanner would update it.
	}
	out.Unverified = out.unverified(time.Now())
	findings, err := s.Findings(ctx, false)
	for _, f := range findings {
		if f.Status == reconcile.Open {
			out.Open++
		} else {
			out.Quarantined++
		}
	}
	return out, err
}

// ScannerCheckpoint reads how far the coordinators' scanner has compared.
func ScannerCheckpoint(ctx context.Context, a *arbiter.Arbiter) (reconcile.Checkpoint, error) {
	return reconcile.LoadNamedCheckpoint(ctx, a, scannerName)
}

// Scanner scans for drift in one elected coordinator of the deployment.
type Scanner struct {
	// Service returns a service for the current regions.
	Service func() *Service
	// Election is the arbiter's client. Owners returns the cached slot owners, or nil.
	Election *clientv3.Client
	Owners   func() *slot.Map
	// NotCurrent returns the regions that --survive region has put out, and that have not rejoined. The others are scanned in full.
	NotCurrent func() []string
	Member     string
	// Interval is the time between scans. Share is the budget, as a share of one core. If it is 0, only old data has a budget.
	Interval time.Duration
	Share    float64
	Repair   bool
	// AllowUnreadable is --drift-scan-allow-unreadable.
	AllowUnreadable bool
	Log             *slog.Logger

	// memory outlasts the pauses for handovers.
	memory reconcile.Memory
}

const (
	oldDataShare = 0.05
	// scannerSettle leaves time for replication, so that most windows are compared only once.
	scannerSettle = 5 * time.Second
	// longestCalm limits the time for which no slot must have moved before a scan.
	longestCalm = 15 * time.Second
)

// Run stands for election until ctx ends. It waits one Interval first, so that a starting deployment is not reported as incomplete.
func (sc *Scanner) Run(ctx context.Context) {
	for wait := sc.Interval; delay.Sleep(ctx, wait) == nil; wait = min(sc.Interval, electionTTLSeconds*time.Second) {
		if sc.isOutdated() {
			continue
		}
		if err := sc.lead(ctx); err != nil && ctx.Err() == nil {
			sc.Log.Warn("drift scanning stopped and will be restarted", "err", err)
		}
	}
}

func (sc *Scanner) isOutdated() bool { return slices.Contains(sc.NotCurrent(), sc.Service().Region) }

// lead waits to be elected, and then scans until the session ends or its region is out.
func (sc *Scanner) lead(ctx context.Context) (err error) {
	session, err := concurrency.NewSession(sc.Election, concurrency.WithTTL(electionTTLSeconds), concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	defer func() {
		session.Orphan()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_, revokeErr := sc.Election.Revoke(ctx, session.Lease())
		err = errors.Join(err, revokeErr)
	}()
	ctx = session.Ctx()
	// A mutex, unlike an election, does not wait for an unreachable arbiter forever when it is cancelled.
	for lock := concurrency.NewMutex(session, electionKey); ; {
		if err := lock.TryLock(ctx); err == nil {
			break
		} else if !errors.Is(err, concurrency.ErrLocked) {
			return err
		}
		if err := delay.Sleep(ctx, min(sc.Interval, electionTTLSeconds*time.Second)); err != nil {
			return err
		}
	}
	sc.Log.Info("this coordinator now scans for drift", "repair", sc.Repair)
	var saved scannerState
	report := func(state scannerState) {
		state.Scanner, state.Repairs = sc.Member, sc.Repair
		state.IntervalMillis, state.Capped = sc.Interval.Milliseconds(), sc.Share > 0
		state.UnreadableAllowed = sc.AllowUnreadable
		if state == saved {
			return
		}
		if err := sc.Service().editor().writeRow(ctx, scannerTable, scannerKey, state); err == nil {
			saved = state
		} else if ctx.Err() == nil {
			sc.Log.Warn("the drift scanner's state was not saved", "err", err)
		}
	}
	for !sc.isOutdated() {
		if owners := sc.Owners(); !moving(owners) {
			if err := sc.scanWhileSettled(ctx, owners.Unrecovered(), report); err != nil {
				return err
			}
		}
		if err := sc.awaitCalm(ctx, func() { report(scannerState{Paused: true}) }); err != nil {
			return err
		}
	}
	return nil
}

// awaitCalm returns once no slot has moved for a while. Between the batches of a handover, each scan would start from the
// beginning, take CPU time from the paused payments, and be cancelled.
func (sc *Scanner) awaitCalm(ctx context.Context, paused func()) error {
	last := sc.Owners()
	for since := time.Now(); time.Since(since) < min(sc.Interval, longestCalm); {
		if now := sc.Owners(); moving(now) || last == nil || !slices.EqualFunc(now[:], last[:], slot.Owner.Equal) {
			paused()
			last = now
			since = time.Now()
		}
		if err := delay.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// moving reports whether slots are moving, or their owners are unknown. Regions are expected to differ then.
func moving(owners *slot.Map) bool {
	return owners == nil || slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Status != slot.Active })
}

// request returns the watch for a deployment whose unrecovered regions are given by index. It is nil if no other region is left.
func (sc *Scanner) request(ctx context.Context, s Drift, unrecovered map[int]bool) (*WatchRequest, error) {
	req := &WatchRequest{
		ScanRequest: DefaultScanRequest(), Share: cmp.Or(sc.Share, oldDataShare), KeepUp: sc.Share == 0, Memory: &sc.memory,
		Window: max(20*time.Second, 2*sc.Interval), Repair: sc.Repair, Name: scannerName, Interrupted: survivorsName, Interval: sc.Interval,
	}
	req.SinceMillis = max(time.Minute, req.Window).Milliseconds() // The second pass covers older transactions.
	req.SettleMillis = min(scannerSettle, sc.Interval).Milliseconds()
	if len(unrecovered) == 0 || len(s.leftOut) > 0 {
		return req, nil
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	members := slices.DeleteFunc(slices.Clone(dep.Regions), func(name string) bool { return slices.Contains(dep.Removed, name) })
	req.Without = slices.DeleteFunc(slices.Clone(members), func(name string) bool { return !unrecovered[dep.Index(name)] })
	if len(req.Without) == len(members) {
		return nil, nil
	}
	req.Reason = "not recovered from a failover"
	req.Survivors, req.Name, req.Interrupted = true, survivorsName, scannerName
	req.Repair = false // The recovery may still change what the survivors have recorded.
	req.SinceMillis = min(sc.Interval, longestCalm).Milliseconds()
	return req, nil
}

// scanWhileSettled scans until a slot moves, the regions change, or a failover's recovery ends.
func (sc *Scanner) scanWhileSettled(ctx context.Context, unrecovered map[int]bool, report func(scannerState)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, leftOut := sc.Service(), sc.NotCurrent()
	drift := s.without(leftOut).Drift()
	req, err := sc.request(ctx, drift, unrecovered)
	if err != nil {
		return err
	} else if req == nil {
		report(scannerState{Paused: true})
		return nil
	}
	go func() {
		defer cancel()
		for delay.Sleep(ctx, 250*time.Millisecond) == nil && sc.Service().File == s.File && slices.Equal(sc.NotCurrent(), leftOut) {
			if owners := sc.Owners(); moving(owners) || !maps.Equal(owners.Unrecovered(), unrecovered) {
				return
			}
		}
	}()
	state := scannerState{Paused: req.Survivors, Without: strings.Join(req.Without, ", "), LeftOut: strings.Join(leftOut, ", ")}
	report(state)
	return drift.WatchDrift(ctx, Actor{Name: "drift scanner " + sc.Member, Role: auth.RoleAdmin}, *req, func(scan WatchEvent) {
		if ctx.Err() != nil {
			return
		}
		for _, f := range scan.New {
			sc.Log.Warn("drift found", "id", f.ID, "class", f.Class, "region", f.Region, "status", f.Status)
		}
		if scan.RepairErr != nil {
			sc.Log.Warn("a drift repair failed and will be retried", "err", scan.RepairErr)
		}
		state.Problem = text.Shorten(strings.Join(scan.Skipped, "; "), 500)
		state.Unreadable = text.Shorten(strings.Join(scan.Unread, "; "), 500)
		report(state)
		if len(scan.Skipped) == 0 {
			tasks.RoundEnded(ctx, scan.RepairErr)
		}
	})
}
