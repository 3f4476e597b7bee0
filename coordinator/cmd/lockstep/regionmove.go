package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// moveFlags are those of every command that moves slots.
type moveFlags struct {
	contextFile
	accountsFlags
	Slots    string        `help:"Slots to move, such as 0-31,40. Defaults to all slots of --from; for failback, those that originally belonged to --to." placeholder:"LIST"`
	Batch    int           `help:"Number of slots per batch." default:"32"`
	Deadline time.Duration `help:"Roll a batch back if it takes longer than this." default:"10s"`
	Pause    time.Duration `help:"Pause between batches." default:"1s"`
	MaxLag   time.Duration `help:"Refuse to move slots if the target lags by more than this." default:"5s"`
	Waive    []string      `help:"Preflight checks that may fail: lag, version, clock, kafka, catch-up, database. The audit log records each waiver." placeholder:"NAME"`
	Why      string        `help:"Reason for the audit log, such as a ticket." default:"not given"`
	Who      string        `help:"Note for the audit log. Defaults to the local user name."`
	DryRun   bool          `help:"Run every check and change nothing."`
}

// accountsFlags belong to every command that completes a move.
type accountsFlags struct {
	AccountsWait time.Duration `help:"How long to wait for the moved accounts to become usable before reporting failure. Defaults to 30s." placeholder:"DURATION"`
}

func (m *moveFlags) request(kind failover.Kind, from, to string, hold time.Duration) control.MoveRequest {
	return control.MoveRequest{Kind: kind, From: from, To: to, Slots: m.Slots, Batch: m.Batch, DeadlineMillis: m.Deadline.Milliseconds(),
		PauseMillis: m.Pause.Milliseconds(), HoldMillis: hold.Milliseconds(), MaxLagMillis: m.MaxLag.Milliseconds(), Waive: m.Waive, Why: m.Why}
}

// betweenFlags are moveFlags with the regions.
type betweenFlags struct {
	moveFlags
	From string `help:"Source region." required:""`
	To   string `help:"Target region." required:""`
}

type regionPlanCmd struct{ betweenFlags }

// Run prints the plan.
func (c *regionPlanCmd) Run(e *env) error {
	c.DryRun = true
	return c.move(e, failover.Handover, c.From, c.To, 0)
}

type regionHandoverCmd struct{ betweenFlags }

// Run moves slots.
func (c *regionHandoverCmd) Run(e *env) error {
	return c.move(e, failover.Handover, c.From, c.To, 0)
}

type regionFailbackCmd struct {
	moveFlags
	From string `help:"Region that has the slots now." required:""`
	To   string `help:"The slots' original region." required:""`
}

// Run moves slots back.
func (c *regionFailbackCmd) Run(e *env) error {
	return c.move(e, failover.Failback, c.From, c.To, 0)
}

type regionDrillCmd struct {
	betweenFlags
	Hold   time.Duration `help:"How long the slots stay in the target region." default:"30s"`
	Forced bool          `help:"Force the slots over as if --from had failed, and measure the time and the data at risk. Requires --slots."`
}

// Run moves slots there and back.
func (c *regionDrillCmd) Run(e *env) error {
	if c.Forced {
		return c.with(e, c.rehearse)
	}
	return c.move(e, failover.Drill, c.From, c.To, c.Hold)
}

// move checks, plans, and moves.
func (m *moveFlags) move(e *env, kind failover.Kind, from, to string, hold time.Duration) error {
	req := m.request(kind, from, to, hold)
	if !m.DryRun {
		return m.with(e, func(e *env, o *opened) error { return m.start(e, o, req) })
	}
	return m.reading(e, func(e *env, o *opened) error {
		p, err := o.read.PlanMove(e.ctx, actor(m.Who), req)
		if err != nil {
			return err
		}
		if m.printPlan(e, o, p); !p.Passed {
			return p.Err()
		}
		fmt.Fprintln(e.out, "nothing was written")
		command := string(kind)
		if hold != 0 {
			command += " --hold " + hold.String()
		}
		next(e.out, m.again(command, from, to))
		return nil
	})
}

func (m *moveFlags) start(e *env, o *opened, req control.MoveRequest) error {
	op, err := o.Moves().StartMove(e.ctx, actor(m.Who), req, "", func(p *control.MovePlan) { m.printPlan(e, o, p) })
	if err != nil {
		return err
	}
	return m.finish(e, o, op)
}

func (m *moveFlags) printPlan(e *env, o *opened, p *control.MovePlan) {
	m.printChecks(e, o, p.Checks)
	fmt.Fprintf(e.out, "plan %s: %s of %d slots from %s to %s in batches of %d; each batch pauses while it moves, and is rolled back after %v; hash %s\n",
		p.Plan.ID, p.Plan.Kind, len(p.Plan.Slots), p.Plan.From, p.Plan.To, p.Plan.Batch, m.Deadline, p.Hash)
}

// again is the command without --dry-run.
func (m *moveFlags) again(command, from, to string) string {
	out := "lockstep region " + command
	for _, f := range []struct{ name, value, usual string }{
		{"from", from, ""}, {"to", to, ""}, {"slots", m.Slots, ""}, {"batch", strconv.Itoa(m.Batch), "32"}, {"deadline", m.Deadline.String(), "10s"}, {"pause", m.Pause.String(), "1s"},
		{"max-lag", m.MaxLag.String(), "5s"}, {"waive", strings.Join(m.Waive, ","), ""}, {"accounts-wait", m.AccountsWait.String(), "0s"}, {"reason", m.Why, control.NoReason}, {"who", m.Who, ""},
	} {
		if f.value != f.usual {
			out += " " + flagOf(f.name, f.value)
		}
	}
	return out + " " + m.here()
}

// finish works at an operation until it ends or is paused, and says what is to be done then.
func (m *moveFlags) finish(e *env, o *opened, op *control.Operation) error {
	r, err := m.drive(e, o, op)
	if err != nil {
		return err
	}
	return m.ended(e, o, r)
}

// drive works at an operation and reports how it ended.
func (m *moveFlags) drive(e *env, o *opened, op *control.Operation) (*failover.Run, error) {
	r, err := op.Drive(e.ctx, func(step string) { fmt.Fprintln(e.out, " ", shown(step)) })
	if err != nil {
		return nil, err
	}
	for i, b := range r.Batches {
		fmt.Fprintf(e.out, "batch %d: %d slots; switched after %d ms, first success after %d ms\n", i+1, len(b.Slots), b.Given-b.Frozen, b.Served-b.Frozen)
	}
	tested := ""
	if r.Moved > 0 && !r.WasFollowed {
		tested = fmt.Sprintf("; %d of %d slots accepted a test write", r.Tested, r.Moved)
	}
	if 0 < r.Tested && r.Tested < r.Moved {
		tested += " (a sample)"
	}
	fmt.Fprintf(e.out, "%s %s: %s, %d slots moved in %d ms%s\n", r.Plan.Kind, r.Plan.ID, r.Status, r.Moved, max(r.EndedMillis, r.BegunMillis)-r.BegunMillis, tested)
	if r.Plan.Loss != nil && r.Status == failover.Done {
		err = m.onSwitch(e, o, &r.Plan)
	}
	return &r.Run, err
}

// ended says what is to be done after an operation.
func (m *moveFlags) ended(e *env, o *opened, r *failover.Run) error {
	then, err := o.Moves().Conclude(e.ctx, r, m.AccountsWait)
	if err == nil {
		next(e.out, m.command(o, then))
	}
	return err
}

// wordFlags are those of a word to the operation that is under way: what it moves, and how, stands in its plan.
type wordFlags struct {
	contextFile
	dryRun
	Why string `help:"Reason for the audit log, such as a ticket." default:"not given"`
}

// moves has the plan's flags as if nobody had said them.
func (w *wordFlags) moves() *moveFlags {
	return &moveFlags{contextFile: w.contextFile, Batch: 32, Deadline: 10 * time.Second, Pause: time.Second, MaxLag: 5 * time.Second, Why: w.Why, Who: w.Who, DryRun: w.DryRun}
}

type regionPauseCmd struct{ wordFlags }

// Run pauses.
func (c *regionPauseCmd) Run(e *env) error { return c.moves().set(e, failover.Paused, false) }

type regionResumeCmd struct {
	wordFlags
	accountsFlags
}

// Run resumes.
func (c *regionResumeCmd) Run(e *env) error {
	m := c.moves()
	m.accountsFlags = c.accountsFlags
	return m.set(e, failover.Running, false)
}

type regionAbortCmd struct {
	wordFlags
	Leave bool `help:"Use if the failover target has also failed. Its new slots stay unavailable until you run another failover."`
}

// Run aborts.
func (c *regionAbortCmd) Run(e *env) error {
	return c.moves().set(e, failover.Aborting, c.Leave)
}

// set changes the status of the operation that is under way, and goes on with it where it can.
func (m *moveFlags) set(e *env, to failover.Status, leave bool) error {
	return m.with(e, func(e *env, o *opened) error {
		r, err := o.Moves().LoadOperation(e.ctx, "")
		if control.CodeOf(err) == control.NotFound && to == failover.Running {
			return m.switchOn(e, o, err)
		}
		if err != nil {
			return err
		}
		if m.DryRun {
			fmt.Fprintf(e.out, "operation %s is %s and would be %s; nothing was written\n", r.Plan.ID, r.Status, to)
			command := map[failover.Status]string{failover.Paused: "pause", failover.Running: "resume", failover.Aborting: "abort"}[to]
			if leave {
				command += " --leave"
			}
			next(e.out, m.again(command, "", ""))
			return nil
		}
		op, err := o.Moves().ChangeStatus(e.ctx, actor(m.Who), control.StatusChange{ID: r.Plan.ID, To: to, Leave: leave, Why: m.Why})
		switch {
		case err != nil && op != nil:
			_, released := m.drive(e, o, op)
			return errors.Join(err, released)
		case err != nil:
			return err
		case op != nil:
			return m.finish(e, o, op)
		}
		fmt.Fprintf(e.out, "operation %s stops at its next batch\n", r.Plan.ID)
		next(e.out, "lockstep region resume "+m.here())
		return nil
	})
}
