package control

// Each task is a type of its own over the shared Service. A task that needs another names it, as in s.Monitor().Preflight.

// Monitor reads the health of the deployment. It changes nothing.
type Monitor struct{ *Service }

// Monitor returns that task.
func (s *Service) Monitor() Monitor { return Monitor{s} }

// Accounts checks whether accounts are usable in their homes.
type Accounts struct{ *Service }

// Accounts returns that task.
func (s *Service) Accounts() Accounts { return Accounts{s} }

// Moves plans handovers, and drives any operation that moves slots.
type Moves struct{ *Service }

// Moves returns that task.
func (s *Service) Moves() Moves { return Moves{s} }

// Failovers plans, approves and starts forced failovers and their drills.
type Failovers struct{ *Service }

// Failovers returns that task.
func (s *Service) Failovers() Failovers { return Failovers{s} }

// Recovery settles what a failed region or a restored arbiter has left.
type Recovery struct{ *Service }

// Recovery returns that task.
func (s *Service) Recovery() Recovery { return Recovery{s} }

// Drift scans for drift and repairs it.
type Drift struct{ *Service }

// Drift returns that task.
func (s *Service) Drift() Drift { return Drift{s} }

// Membership creates the deployment, and adds, restores and removes its regions.
type Membership struct{ *Service }

// Membership returns that task.
func (s *Service) Membership() Membership { return Membership{s} }

// Registry registers participants.
type Registry struct{ *Service }

// Registry returns that task.
func (s *Service) Registry() Registry { return Registry{s} }

// Support looks up and resolves single transactions and reconciliation cases.
type Support struct{ *Service }

// Support returns that task.
func (s *Service) Support() Support { return Support{s} }
