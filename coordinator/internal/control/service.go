// Package control implements the operator's actions: status, handover, failover, recovery, participants and drift.
// The CLI, the HTTP API and the console all call it.
//
// Results and errors are values. The package never prints, reads the environment or builds a command line.
// Every method that changes something authorizes its Actor and writes to the audit before its first change.
package control

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Service has the connections from which tasks.go builds each task. It is safe for concurrent use.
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

	// leftOut lists the regions that its tasks treat as if they had been removed.
	leftOut []string
	// rejoining is the region of an automatic rejoin, whose tasks leave some databases out; see spared.go.
	rejoining string
	// passesBlocked means that the accounts that a handover has blocked fail no check; see blockedaccounts.go.
	passesBlocked bool
	// pollEvery, unless 0, replaces the second between two checks of a condition.
	pollEvery time.Duration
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

	// isWatcher means that a coordinator acts for --survive region.
	isWatcher bool
}

func (s *Service) deployment() deployment {
	return deployment{s.File, s.Arbiter, s.Regions, s.Timeout, s.leftOut, s.rejoining, s.passesBlocked, s.pollEvery}
}

// without returns a service that neither asks some regions nor waits for them. They must have no commit that the others lack.
func (s *Service) without(regions []string) *Service {
	view, file := *s, *s.File
	file.Regions = maps.Clone(file.Regions)
	for _, name := range regions {
		delete(file.Regions, name)
	}
	view.File = &file
	view.leftOut = regions
	return &view
}

func (s *Service) editor() editor { return editor{s.deployment(), s.AuditReason} }

func (s *Service) participantCalls() participantCalls { return participantCalls{s.Branch, s.Timeout} }

// Audit appends a line to the audit. operation may be empty.
func (s *Service) Audit(ctx context.Context, a Actor, act, description, operation string) error {
	return s.editor().Audit(ctx, a, act, description, operation)
}

// RequireRegions fails on a coordinator that is not part of a multi-region deployment.
func (s *Service) RequireRegions() error { return s.deployment().requireRegions() }

func (s deployment) requireRegions() error {
	if s.Arbiter == nil {
		return &Error{Code: NotConfigured, Err: errors.New("this coordinator runs without a regions file, so it has no arbiter and no other regions")}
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

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
