// Package control implements the operator's actions: status, handover, failover, recovery, participants and drift.
// The CLI, the HTTP API and the console all call it.
//
// Results and errors are values. The package never prints, reads the environment or builds a command line.
// Every method that changes something authorizes its Actor and writes to the audit before its first change.
package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Service has the connections, the authorization and the audit that the tasks in tasks.go share. It is safe for concurrent use.
// Without an Arbiter, only Support and Monitor.Activity work.
type Service struct {
	File    *topology.File
	Arbiter *arbiter.Arbiter
	// Regions calls the coordinators in File.
	Regions *adminclient.Client
	// Branch is the transport to participants.
	Branch http.RoundTripper
	// Timeout limits one round of requests.
	Timeout time.Duration
	// AuditReason is added to the audit lines of a CLI command whose request has no reason of its own.
	AuditReason string

	// Local calls the coordinator that runs the service, with the identity in the context. Region names its region. The CLI sets neither.
	Local  *adminclient.Single
	Region string
	// ReconState is the address of the reconciliation database, or empty.
	ReconState string
}

// Actor is the caller of a method.
type Actor struct {
	Name string
	Role auth.Role
	// Authenticated means that credentials prove Name.
	Authenticated bool
	// Subject is auth.Identity.Subject.
	Subject string
	// MFAAt is the time of the caller's multi-factor login, if there was one.
	MFAAt time.Time
	// Direct means that the caller uses its own credentials for the arbiter and the regions, which then check its role.
	Direct bool
}

// authorize is the first step of every change.
func (s *Service) authorize(a Actor) error {
	if !a.Direct && a.Role != auth.RoleAdmin {
		return &Error{Code: Forbidden, Err: fmt.Errorf("%s has the role %s, and this change requires admin; nothing was changed", a.Name, a.Role)}
	}
	return nil
}

// authorizeIn fails if a region would refuse the changes that an operation makes after it has written to the arbiter.
func (s *Service) authorizeIn(ctx context.Context, a Actor, region string) error {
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

// RequireRegions fails on a coordinator that is not part of a multi-region deployment.
func (s *Service) RequireRegions() error {
	if s.Arbiter == nil {
		return &Error{Code: NotConfigured, Err: errors.New("this coordinator runs without a regions file, so it has no arbiter and no other regions")}
	}
	return nil
}

func (s *Service) within(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.Timeout)
}

// participants returns a client for participants. They never receive the token.
func (s *Service) participants(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: s.Branch}
}

func (s *Service) conductor(a Actor) *conduct.Conductor {
	return &conduct.Conductor{Arbiter: s.Arbiter, Who: a.Name}
}

// Audit appends a line to the audit. operation may be empty.
func (s *Service) Audit(ctx context.Context, a Actor, act, description, operation string) error {
	if err := s.authorize(a); err != nil {
		return err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	if s.AuditReason != "" {
		description += " (reason: " + s.AuditReason + ")"
	}
	return s.conductor(a).Audit(ctx, act, description, operation, time.Now())
}

// audited records a change and then makes it. A second line records a failure.
func (s *Service) audited(ctx context.Context, a Actor, act, description string, change func() error) error {
	if err := s.Audit(ctx, a, act, description, ""); err != nil {
		return err
	}
	if err := change(); err != nil {
		return errors.Join(err, s.Audit(ctx, a, act, description+": not done: "+text.Shorten(err.Error(), 300), ""))
	}
	return nil
}

// knownRegions fails unless every name is a region of the deployment.
func knownRegions(dep *arbiter.Deployment, names ...string) error {
	for _, name := range names {
		if dep.Index(name) == 0 {
			return invalid("", "region %q is not one of %s", name, strings.Join(dep.Regions, ", "))
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// nameOf returns the actor's authenticated name if it has one. A direct caller's Name is only a note.
func (s *Service) nameOf(a Actor) string {
	if a.Direct && s.Arbiter.Caller != "" {
		return s.Arbiter.Caller
	}
	return a.Name
}
