package storeguard

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file lets the participant's own processes vouch for a server that has restarted.
//
// Every acknowledged commit was made by a process, which remembers it. If all of them find their commits, none is lost:
//  1. A process is enrolled before it takes a call, and the database's region knows a later token. So a rollback cannot hide it.
//  2. It is forgotten only after it was stopped, and every coordinator has then reported what it knows.
//  3. It vouches only after it has left the previous server, and has no commit in flight.

// Standing is the count in a process's row. It only rises.
type Standing int64

// The standings.
const (
	Enrolled Standing = iota + 1
	Retired
	Forgotten
)

const (
	// earlierProcesses stands for those that have entered before the database had a roster. It never vouches.
	earlierProcesses = "earlier"
	// noteEvery is how often a process shows that it runs, to the coordinators that a load balancer keeps away from it.
	noteEvery = 2 * time.Second
)

// RosterTable is a Table whose server gets a new name when it restarts.
type RosterTable interface {
	// ReadRoster returns the note of each process that is not forgotten. A process vouches by making the server's hash its note.
	ReadRoster(ctx context.Context) (map[string]string, error)
	// Raise adds a process's row, or raises its standing.
	Raise(ctx context.Context, process string, to Standing) error
	SetNote(ctx context.Context, process, note string) error
	// Instance returns the name that the server keeps through a restart, but not through a promotion or a move.
	// It returns "" if the request reaches another server, or may not read that name.
	Instance(ctx context.Context, server string) (string, error)
}

var standingAfter = map[string]Standing{storecheck.DoRetire: Retired, storecheck.DoForget: Forgotten}

func (r *request) changeRoster(ctx context.Context, in storecheck.Request) error {
	table, hasRoster := r.table.(RosterTable)
	if !hasRoster {
		return fmt.Errorf("%w: this database has no roster", ErrInvalid)
	}
	if err := checkName("token", storecheck.ProcessPrefix+in.Token); err != nil {
		return err
	}
	return table.Raise(ctx, in.Token, standingAfter[in.Do])
}

// roster returns nil unless the database has one and is intact. Only a replicated database has one region that can rely on it.
func (r *request) roster(ctx context.Context, problem *storecheck.Problem, mayVouch bool) (*storecheck.Roster, error) {
	table, hasRoster := r.table.(RosterTable)
	isIntact := problem == nil || problem.Cause == storecheck.Unconfirmed || problem.Cause == storecheck.Recovering
	if !hasRoster || !isIntact || r.claim == nil || r.Found.Identity.Region == "" || r.Found.Identity.Server == storecheck.AnyServer {
		return nil, nil
	}
	vouchedFor, err := table.ReadRoster(ctx)
	if err != nil {
		return nil, err
	}
	here := connection{r.Found.Identity.ID, r.Found.Server}
	own := r.m.reached(here, r.Found, false)
	roster := &storecheck.Roster{Processes: maps.Clone(vouchedFor), Own: own.challenge}
	if r.Found.admitted() {
		r.showAfter(0)
		return roster, r.keepRow(ctx, table, here, own, len(vouchedFor) > 1)
	}
	if roster.Restarted, err = r.isRestarted(ctx, table); err != nil || !roster.Restarted || !mayVouch {
		return roster, err
	}
	if err := r.vouch(ctx, table, here, vouchedFor); err != nil {
		return nil, err
	}
	maps.DeleteFunc(vouchedFor, func(_, server string) bool { return server == r.Found.serverHash() })
	roster.Vouched = len(roster.Processes) > 0 && len(vouchedFor) == 0
	return roster, nil
}

// instanceRow returns the name of the row which says that the admitted server had the present instance, or "".
func (r *request) instanceRow(ctx context.Context, table RosterTable) (string, error) {
	instance, err := table.Instance(ctx, r.Found.Server)
	if err != nil || instance == "" {
		return "", err
	}
	return fmt.Sprintf("instance-%.16x", sha256.Sum256([]byte(r.Found.Identity.Server+instance))), nil
}

// keepRow maintains this process's row on the admitted server.
func (r *request) keepRow(ctx context.Context, table RosterTable, here connection, own confirmation, hasPeers bool) (err error) {
	switch {
	case own.confirmed && own.recordedAt.IsZero():
		err = r.record(ctx, table, own.challenge)
	case own.confirmed && hasPeers && time.Since(own.recordedAt) >= noteEvery:
		err = table.SetNote(ctx, own.challenge, randomName())
	default:
		return nil
	}
	if err == nil {
		r.m.noteRecorded(here, own.challenge)
	}
	return err
}

// record stores the admitted server's instance. It also enrols this process, which an older coordinator has not done.
func (r *request) record(ctx context.Context, table RosterTable, process string) error {
	if err := errors.Join(table.Raise(ctx, earlierProcesses, Enrolled), table.Raise(ctx, process, Enrolled)); err != nil {
		return err
	}
	row, err := r.instanceRow(ctx, table)
	if err == nil && row != "" {
		err = r.table.LeaveToken(ctx, row)
	}
	return err
}

func (r *request) isRestarted(ctx context.Context, table RosterTable) (bool, error) {
	row, err := r.instanceRow(ctx, table)
	if err != nil || row == "" {
		return false, err
	}
	found, err := r.table.Read(ctx, []string{row})
	return err == nil && found.Lanes[row] > 0, err
}

// vouch updates this process's rows and vouchedFor, if the server has all of its commits.
func (r *request) vouch(ctx context.Context, table RosterTable, here connection, vouchedFor map[string]string) error {
	names, isIdle := r.m.leaveOthers(here)
	if !isIdle {
		return nil
	}
	want, _ := r.m.requirement()
	found, err := r.table.Read(ctx, want.lanes())
	if err != nil || found.Server != here.server || judge(found.Identity, found.Lanes, want.of(here.id)) != nil {
		return err
	}
	for _, name := range names {
		if server, isListed := vouchedFor[name]; !isListed || server == found.serverHash() {
			continue
		}
		if err := table.SetNote(ctx, name, found.serverHash()); err != nil {
			return err
		}
		vouchedFor[name] = found.serverHash()
	}
	return nil
}

// ShowRunning follows a commit. It keeps a process from being retired that takes calls, but that no check reaches.
func (c *Check) ShowRunning(ctx context.Context, table RosterTable) {
	if c.Found.Identity.Region == "" {
		return
	}
	process, isDue := c.showAfter(2 * noteEvery)
	if !isDue {
		return
	}
	go func() { // The caller may still hold the pool's last connection.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteEvery)
		defer cancel()
		// An older coordinator has admitted it without a row. A standing only rises, so a retired process stays retired.
		if err := errors.Join(table.Raise(ctx, process, Enrolled), table.SetNote(ctx, process, randomName())); err != nil {
			slog.Warn("this process could not show that it runs, so a coordinator may have to admit it again", "err", err)
		}
	}()
}

// showAfter records that this process shows itself now, unless it has done so within a period.
func (c *Check) showAfter(period time.Duration) (process string, isDue bool) {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	state := c.m.connections[connection{c.Found.Identity.ID, c.Found.Server}]
	if state == nil || time.Since(state.shownAt) < period {
		return "", false
	}
	state.shownAt = time.Now()
	return state.challenge, true
}

func (m *Memory) noteRecorded(at connection, challenge string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.connections[at]; c.challenge == challenge {
		c.recordedAt = time.Now()
	}
}

// leaveOthers ends this process's commits on the database's other servers. It returns all of its names.
func (m *Memory) leaveOthers(here connection) (names []string, isIdle bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if isLatest := m.connections[here].order == len(m.connections)-1; !isLatest {
		return nil, false
	}
	isIdle = true
	for at, c := range m.connections {
		if at.id != here.id || at == here {
			continue
		}
		c.wasLeft = true
		isIdle = isIdle && c.committing == 0
	}
	return slices.Clone(m.names), isIdle
}

// BeginCommit fails on a server that this process has left. Call end after Committed, or once the commit has failed.
func (c *Check) BeginCommit() (end func(), _ error) {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	var state *confirmation
	if c.Found != nil {
		state = c.m.connections[connection{c.Found.Identity.ID, c.Found.Server}]
	}
	switch {
	case state == nil:
		return func() {}, nil
	case state.wasLeft:
		return nil, fmt.Errorf("%w: two servers have its identity and address; stop one, and restart this process", ErrUntrusted)
	}
	state.committing++
	return func() {
		c.m.mu.Lock()
		defer c.m.mu.Unlock()
		state.committing--
	}, nil
}
