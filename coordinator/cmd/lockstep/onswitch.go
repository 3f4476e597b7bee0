package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// Outside traffic is moved after the operation has let its lock go: payments do not wait for it. So a tool that is killed in between
// leaves an operation that has ended, and an audit without its line "switched": resume finds that, and runs the command once more.

// onSwitch moves outside traffic, where the plan says how: also when it is another one who ends the operation.
func (m *moveFlags) onSwitch(e *env, o *opened, p *failover.Plan) error {
	if p.Loss.OnSwitch == "" {
		return nil
	}
	again := "lockstep region resume " + m.here() + "  # retries the hook: " + switchLine(p)
	audit := func(act, text string) error { return o.Audit(e.ctx, actor(m.Who), act, text, p.ID) }
	if err := audit(control.Switch, p.Loss.OnSwitch); err != nil {
		return &failure{fmt.Errorf("--on-switch: it was not run: %w", err), again}
	}
	start := time.Now()
	cmd := exec.CommandContext(e.ctx, "sh", "-c", p.Loss.OnSwitch)
	cmd.Env = append(os.Environ(), "LOCKSTEP_FROM="+p.From, "LOCKSTEP_TO="+p.To)
	cmd.Stdout, cmd.Stderr = e.out, e.err
	err := cmd.Run()
	fmt.Fprintf(e.out, "traffic switch: %v after %d ms\n", orDone(err), time.Since(start).Milliseconds())
	if err != nil {
		err = fmt.Errorf("--on-switch: %w; %s serves the slots, but client traffic was not moved", err, p.To)
		return &failure{errors.Join(err, audit(control.Switch, "not done: "+err.Error())), again}
	}
	return audit(control.Switched, p.Loss.OnSwitch)
}

// switchOn is resume where no operation is under way.
func (m *moveFlags) switchOn(e *env, o *opened, none error) error {
	r, err := o.Moves().Unswitched(e.ctx)
	switch {
	case err != nil:
		return err
	case r == nil:
		return none
	}
	fmt.Fprintf(e.out, "%s has ended, but the audit log does not show that client traffic was moved\n", control.Describe(r))
	if m.DryRun {
		fmt.Fprintln(e.out, "nothing was run:", shown(switchLine(&r.Plan)))
		next(e.out, m.again("resume", "", ""))
		return nil
	}
	if err := m.onSwitch(e, o, &r.Plan); err != nil {
		return err
	}
	return m.ended(e, o, r)
}

// switchLine is what onSwitch runs, for an operator to paste.
func switchLine(p *failover.Plan) string {
	return fmt.Sprintf("LOCKSTEP_FROM=%s LOCKSTEP_TO=%s sh -c %s", shellQuote(p.From), shellQuote(p.To), shellQuote(p.Loss.OnSwitch))
}

func orDone(err error) string {
	if err == nil {
		return "moved"
	}
	return err.Error()
}
