package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// editor is a deployment that a task may also change. It writes the audit.
type editor struct {
	deployment
	auditReason string
}

// authorize is the first step of every change.
func authorize(a Actor) error {
	if !a.Direct && a.Role != auth.RoleAdmin {
		return &Error{Code: Forbidden, Err: fmt.Errorf("%s has the role %s, and this change requires admin; nothing was changed", a.Name, a.Role)}
	}
	return nil
}

// authorizeIn fails if a region would refuse the changes that an operation makes after it has written to the arbiter.
func (s editor) authorizeIn(ctx context.Context, a Actor, region string) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	err := s.Regions.Authorize(ctx, region)
	if err == nil {
		return nil
	}
	code := Unavailable
	if adminclient.Rejected(err) {
		code = Forbidden
	}
	if !a.Direct {
		return &Error{Code: code, Err: fmt.Errorf("region %s did not confirm that this coordinator may change it; nothing was written. Coordinators need a certificate or LOCKSTEP_TOKEN with the operator role: %w", region, err)}
	}
	next := Action{Kind: ShowStatus}
	if code == Forbidden {
		next = Action{Kind: Authenticate, Note: "an operator's or admin's"}
	}
	return fail(code, next, "region %s did not confirm that you may change it; nothing was written: %w", region, err)
}

// Audit appends a line to the audit. operation may be empty.
func (s editor) Audit(ctx context.Context, a Actor, act, description, operation string) error {
	if err := authorize(a); err != nil {
		return err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	if s.auditReason != "" {
		description += " (reason: " + s.auditReason + ")"
	}
	return s.conductor(a).Audit(ctx, act, description, operation, time.Now())
}

// audited records a change and then makes it. A second line records a failure.
func (s editor) audited(ctx context.Context, a Actor, act, description string, change func() error) error {
	if err := s.Audit(ctx, a, act, description, ""); err != nil {
		return err
	}
	if err := change(); err != nil {
		return errors.Join(err, s.Audit(ctx, a, act, description+": not done: "+text.Shorten(err.Error(), 300), ""))
	}
	return nil
}

// nameOf returns the actor's authenticated name if it has one. A direct caller's Name is only a note.
func (s editor) nameOf(a Actor) string {
	if a.Direct && s.Arbiter.Caller != "" {
		return s.Arbiter.Caller
	}
	return a.Name
}

// changeOwners writes in chunks that stay under etcd's limit of operations per transaction.
func (s editor) changeOwners(ctx context.Context, changes []arbiter.Change) error {
	for chunk := range slices.Chunk(changes, arbiter.MaxChanges) {
		if err := s.Arbiter.Change(ctx, chunk...); err != nil {
			return err
		}
	}
	return nil
}
