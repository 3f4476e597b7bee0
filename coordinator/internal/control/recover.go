package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// RecoverRequest takes a failed region back to normal.
type RecoverRequest struct {
	Region string `json:"region"`
	Reason string `json:"reason"`
	// DisksLost consents to giving up its unreplicated transactions if its store is empty. ConfirmRegion must then repeat Region.
	DisksLost     bool   `json:"disks_lost,omitempty"`
	ConfirmRegion string `json:"confirm_region,omitempty"`
	// NoFailback leaves the slots where they are.
	NoFailback         bool     `json:"no_failback,omitempty"`
	ExcludeParticipant []string `json:"exclude_participant,omitempty"`
	// WaitMillis is how long a step may make no progress.
	WaitMillis int64 `json:"wait_ms,omitempty"`
	// Move has the batch size and the limits of the failback.
	Move MoveRequest `json:"-"`
}

// DefaultRecovery returns the default settings.
func DefaultRecovery() RecoverRequest {
	return RecoverRequest{WaitMillis: (2 * time.Minute).Milliseconds(), Move: DefaultMove()}
}

const (
	// recoveryTable has the latest RecoveryReport of each region.
	recoveryTable  = "recovery"
	reportLinesMax = 60
)

// RecoveryReport is the progress of a recovery. It is only displayed: each step reads what remains from the deployment.
type RecoveryReport struct {
	Region string `json:"region"`
	Who    string `json:"who"`
	// Status is running, stopped or done. A process that was killed leaves running.
	Status        string   `json:"status"`
	Step          int      `json:"step"`
	Steps         int      `json:"steps"`
	UpdatedMillis int64    `json:"updated_ms"`
	Lines         []string `json:"lines"`
	// Loss describes the lost window, if there is one.
	Loss string `json:"loss,omitempty"`
	// Problem says why it stopped, and Next what to do before repeating it.
	Problem string `json:"problem,omitempty"`
	Next    Action `json:"next,omitzero"`
}

// Recoveries returns the latest report of each region that has one.
func (s Recovery) Recoveries(ctx context.Context) ([]RecoveryReport, error) {
	out := []RecoveryReport{}
	for _, region := range s.File.Names() {
		var report RecoveryReport
		if err := s.readRow(ctx, recoveryTable, region, &report); err != nil {
			return nil, err
		}
		if report.Region != "" {
			out = append(out, report)
		}
	}
	return out, nil
}

// RecoveryRun is an authorized recovery. It is not safe for concurrent use.
type RecoveryRun struct {
	s        Recovery
	req      RecoverRequest
	actor    Actor
	report   RecoveryReport
	progress func(string)
	// givenUp has the slots whose records are declared lost, but whose recovery markers stay until the lost transactions are replayed.
	givenUp []arbiter.Change
	// absent lists the regions that are not asked.
	absent []string
	// searchIncomplete means that the last search for lost transactions has skipped something.
	searchIncomplete bool
	mode             recoveryMode
}

// recoveryMode is what an operator's recovery and an automatic rejoin do differently. Each builds its steps from RecoveryRun's methods.
type recoveryMode interface {
	steps() []recoveryStep
	// permitChange precedes every change that replaces or removes the region's data. After nil, the region is not covered.
	permitChange(ctx context.Context, change string) error
	// permitGiveUp is permitChange for the records of a region whose stores are empty.
	permitGiveUp(ctx context.Context, loss *Loss) error
	// describeGiveUp returns the audit's text for that.
	describeGiveUp(slots int) string
	// unsettled lists the divergent transactions after the hand-back, and settleDivergences posts them.
	unsettled(ctx context.Context) (*Divergences, error)
	settleDivergences(ctx context.Context) error
}

type recoveryStep struct {
	name string
	run  func(context.Context) error
}

// StartRecovery validates and audits a recovery. Nothing else happens before Run.
func (s Recovery) StartRecovery(ctx context.Context, a Actor, req RecoverRequest) (*RecoveryRun, error) {
	if err := cmp.Or(authorize(a), s.inFile("region", req.Region), checkReason(req.Reason)); err != nil {
		return nil, err
	}
	if req.WaitMillis <= 0 {
		return nil, invalid("wait", "it must be positive")
	}
	if req.DisksLost && req.ConfirmRegion != req.Region {
		return nil, fail(ConsentRequired, Action{}, "repeat the region's name to give up its unreplicated transactions; nothing was changed").in("confirm_region")
	}
	dep, _, err := s.membership(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(knownRegions(dep, req.Region), notRemoved(dep, req.Region)); err != nil {
		return nil, err
	}
	if err := s.checkDisksLost(ctx, req); err != nil {
		return nil, err
	}
	if _, err := s.drift.scanner(ctx, a, ScanRequest{ExcludeParticipant: req.ExcludeParticipant}); err != nil {
		return nil, err
	}
	description := req.Region + ": " + req.Reason
	if len(req.ExcludeParticipant) > 0 {
		description += " (not compared: " + strings.Join(req.ExcludeParticipant, ", ") + ")"
	}
	if err := s.Audit(ctx, a, "recover", description, ""); err != nil {
		return nil, err
	}
	r := &RecoveryRun{s: s, req: req, actor: a, report: RecoveryReport{Region: req.Region, Who: s.nameOf(a), Status: "running"}}
	r.mode = manualRecovery{r}
	return r, s.writeReport(ctx, r.report)
}

// Run performs the steps in order. Each is safe to repeat, so a new run resumes an interrupted one.
func (r *RecoveryRun) Run(ctx context.Context, progress func(string)) error {
	saver := startReportSaver(context.WithoutCancel(ctx), r.s.writeReport)
	warn := func(err error) {
		if err != nil {
			progress("the console's view of this recovery is out of date" + because(err))
		}
	}
	r.progress = func(line string) {
		progress(line)
		r.report.Lines = append(r.report.Lines[max(0, len(r.report.Lines)+1-reportLinesMax):], text.Shorten(line, 500))
		warn(saver.save(r.report))
	}
	defer func() { warn(errors.Join(saver.save(r.report), saver.finish())) }()
	if err := r.runSteps(ctx); err != nil {
		r.report.Status = "stopped"
		r.report.Problem = text.Shorten(err.Error(), 2000)
		if cause, ok := errors.AsType[*Error](err); ok {
			r.report.Next = cause.Action
		}
		return err
	}
	r.report.Status = "done"
	return nil
}

func (r *RecoveryRun) runSteps(ctx context.Context) error {
	steps := r.mode.steps()
	r.report.Steps = len(steps)
	for i, step := range steps {
		r.report.Step = i + 1
		r.progress(fmt.Sprintf("step %d of %d: %s", i+1, len(steps), step.name))
		if err := step.run(ctx); err != nil {
			return err
		}
	}
	return r.s.Audit(ctx, r.actor, "recovered", r.req.Region+": "+r.req.Reason, "")
}

// retry repeats check until it passes or limit has elapsed.
func (r *RecoveryRun) retry(ctx context.Context, limit time.Duration, check func() error) error {
	for deadline, last := time.Now().Add(limit), ""; ; {
		err := check()
		if err == nil || needsOperator(err) || errors.As(err, new(*coveredError)) || time.Now().After(deadline) {
			return err
		}
		if err.Error() != last {
			last = err.Error()
			r.progress("waiting: " + text.Shorten(last, 300))
		}
		if stopped := r.s.pause(ctx); stopped != nil {
			return errors.Join(err, stopped)
		}
	}
}

// needsOperator reports whether waiting cannot end an error.
func needsOperator(err error) bool {
	return slices.Contains([]Code{Invalid, Forbidden, ConsentRequired, ApprovalRequired, MFARequired}, CodeOf(err))
}
