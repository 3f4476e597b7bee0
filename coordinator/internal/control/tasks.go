package control

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
)

// This file lists what each task receives. No task has the Service, and a task can only use those that are declared above it.
// A task without an editor cannot audit a change, and makes none.

// Accounts checks whether accounts are usable in their homes.
type Accounts struct {
	deployment
	participantCalls
}

// Accounts returns that task.
func (s *Service) Accounts() Accounts { return Accounts{s.deployment(), s.participantCalls()} }

// Registry registers participants, and recovers their databases.
type Registry struct {
	editor
	participantCalls
}

// Registry returns that task.
func (s *Service) Registry() Registry { return Registry{s.editor(), s.participantCalls()} }

// Drift scans for drift and repairs it.
type Drift struct {
	editor
	participantCalls
}

// Drift returns that task.
func (s *Service) Drift() Drift { return Drift{s.editor(), s.participantCalls()} }

// Support looks up and resolves single transactions and reconciliation cases.
type Support struct {
	editor
	participantCalls
	Local              *adminclient.Single
	Region, ReconState string
}

// Support returns that task.
func (s *Service) Support() Support {
	return Support{s.editor(), s.participantCalls(), s.Local, s.Region, s.ReconState}
}

// Monitor reads the health of the deployment.
type Monitor struct {
	deployment
	participantCalls
	Local    *adminclient.Single
	accounts Accounts
	drift    driftReader
}

type driftReader interface {
	DriftStatus(context.Context) (DriftStatus, error)
}

// Monitor returns that task.
func (s *Service) Monitor() Monitor {
	return Monitor{s.deployment(), s.participantCalls(), s.Local, s.Accounts(), s.Drift()}
}

// Membership creates the deployment, and adds, restores and removes its regions. It also makes their topics shared.
type Membership struct {
	editor
	participantCalls
	registry Registry
	drift    Drift
}

// Membership returns that task.
func (s *Service) Membership() Membership {
	return Membership{s.editor(), s.participantCalls(), s.Registry(), s.Drift()}
}

// Moves plans handovers, and drives any operation that moves slots.
type Moves struct {
	editor
	participantCalls
	accounts Accounts
	monitor  Monitor
}

// Moves returns that task.
func (s *Service) Moves() Moves {
	return Moves{s.editor(), s.participantCalls(), s.Accounts(), s.Monitor()}
}

// Failovers plans, approves and starts forced failovers and their drills.
type Failovers struct {
	editor
	participantCalls
	accounts Accounts
	monitor  Monitor
	moves    Moves
}

// Failovers returns that task.
func (s *Service) Failovers() Failovers {
	return Failovers{s.editor(), s.participantCalls(), s.Accounts(), s.Monitor(), s.Moves()}
}

// Automation records the intentions by which operators steer --survive region.
type Automation struct{ editor }

// Automation returns that task.
func (s *Service) Automation() Automation { return Automation{s.editor()} }

// Recovery settles what a failed region or a restored arbiter has left. Its steps are the other tasks' commands.
type Recovery struct {
	editor
	participantCalls
	accounts  Accounts
	registry  Registry
	drift     Drift
	monitor   Monitor
	members   Membership
	moves     Moves
	failovers Failovers
}

// Recovery returns that task.
func (s *Service) Recovery() Recovery {
	return Recovery{s.editor(), s.participantCalls(), s.Accounts(), s.Registry(), s.Drift(), s.Monitor(), s.Membership(), s.Moves(), s.Failovers()}
}
