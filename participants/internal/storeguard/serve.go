package storeguard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file carries out the requests of package storecheck.

var (
	// ErrInvalid means that a request is malformed. HTTP 400.
	ErrInvalid = errors.New("invalid request")
	// ErrSuperseded means that another recovery has begun. HTTP 409.
	ErrSuperseded = errors.New("the database has changed since this recovery began")

	nameRule = regexp.MustCompile(`^[[:graph:]]{1,64}$`)
)

// Table keeps a database's identity and lanes. Errors wrap ErrNoTable if that applies.
type Table interface {
	Read(ctx context.Context, lanes []string) (State, error)
	// ReplaceIdentity stores next if the identity is still as it was read.
	ReplaceIdentity(ctx context.Context, was State, next storecheck.Identity) error
	// LeaveToken adds a lane with the count 1 and no time.
	LeaveToken(ctx context.Context, token string) error
	// RequireWritable fails unless the participant may raise lanes.
	RequireWritable(ctx context.Context) error
	// LastWritten returns the latest time of any lane, or 0.
	LastWritten(ctx context.Context) (millis int64, _ error)
	// Witness commits a transaction that only raises a lane.
	Witness(ctx context.Context) error
}

// request is one request on the database that it has read.
type request struct {
	*Check
	table Table
	claim *storecheck.Claim
}

// Serve carries out a request, except DoHomes. claim, which may be nil, must have been heard.
func (m *Memory) Serve(ctx context.Context, table Table, in storecheck.Request, claim *storecheck.Claim) (report storecheck.Report, err error) {
	r := &request{Check: &Check{m: m}, table: table, claim: claim}
	if err := r.read(ctx, in.Token); err != nil {
		return report, err
	}
	switch in.Do {
	case storecheck.DoCheck, storecheck.DoVouch:
		err = r.markIfBehind(ctx)
	case storecheck.DoBind:
		err = r.bind(ctx, in.Identity)
	case storecheck.DoLeaveToken:
		if err = checkName("token", in.Token); err == nil {
			err = table.LeaveToken(ctx, in.Token)
		}
	case storecheck.DoFindToken:
		report.Found = r.Found.Lanes[in.Token] > 0
	case storecheck.DoAdmit:
		err = r.admit(ctx, in.Server)
	case storecheck.DoRetire, storecheck.DoForget:
		err = r.changeRoster(ctx, in)
	case storecheck.DoBegin:
		err = r.beginRecovery(ctx, in.Identity)
	case storecheck.DoFinish:
		err = r.finishRecovery(ctx, in.Identity)
	default:
		err = fmt.Errorf("%w: do: %.40q is not an action", ErrInvalid, in.Do)
	}
	// One read must give both the token and the server.
	if onlyReads := in.Do == storecheck.DoCheck || in.Do == storecheck.DoFindToken; err == nil && !onlyReads {
		err = r.read(ctx, "")
	}
	if err != nil {
		return report, err
	}
	if claim == nil {
		r.expected = r.Found.Identity.ID
	}
	report.Identity, report.Problem = r.Found.Identity, r.Problem(claim, false)
	report.Server, report.NewServer = r.Found.serverHash(), r.Found.Identity.Server != r.Found.serverHash() || r.Found.Server == ""
	if in.Do == storecheck.DoCheck || in.Do == storecheck.DoVouch {
		report.Roster, err = r.roster(ctx, report.Problem, in.Do == storecheck.DoVouch)
	}
	return report, err
}

// read reads the table, also if the database is not registered. token may be "".
func (r *request) read(ctx context.Context, token string) error {
	r.requirement, _ = r.m.requirement()
	found, err := r.table.Read(ctx, append(r.lanes(), token, r.last.Name))
	r.Found = &found
	return err
}

// markIfBehind stores the verdict, so that it outlasts this process and stops the others.
// A foreign database is not marked: it may be the right one for its own region.
func (r *request) markIfBehind(ctx context.Context) (err error) {
	id := r.Found.Identity.ID
	if r.claim != nil {
		id = r.claim.ID
	}
	r.m.expect(id)
	problem := r.unmarkedLoss(id)
	if problem == nil {
		return nil
	}
	// A read-only standby may still be replaying its log. Only a read after its promotion proves a loss.
	if err := r.table.RequireWritable(ctx); err != nil {
		return fmt.Errorf("its database lacks commits for now, and is not writable: %w", err)
	}
	if err := r.read(ctx, ""); err != nil {
		return err
	}
	if problem = r.unmarkedLoss(id); problem == nil {
		return nil
	}
	marked := r.Found.Identity
	if marked.IntactMillis, err = r.intactUntil(ctx); err != nil {
		return err
	}
	marked.Mark = storecheck.Behind
	marked.Detail = problem.Detail
	if err := r.table.ReplaceIdentity(ctx, *r.Found, marked); err != nil {
		return fmt.Errorf("%s, and could not be marked: %w", problem.Detail, err)
	}
	return nil
}

// unmarkedLoss returns the verdict Behind, unless the database has stored it.
func (r *request) unmarkedLoss(id string) *storecheck.Problem {
	problem := judge(r.Found.Identity, r.Found.Lanes, r.of(id))
	if problem == nil || problem.Cause != storecheck.Behind || r.Found.Identity.Mark == storecheck.Behind {
		return nil
	}
	return problem
}

// intactUntil returns the time of the last commit that the database is known to have.
//
// The process of a lane that lacks commits has not written since the loss, so that lane's time is from before it.
func (r *request) intactUntil(ctx context.Context) (millis int64, _ error) {
	if r.Found.Identity.Mark != "" {
		return r.Found.Identity.IntactMillis, nil
	}
	lacking, want := maps.Clone(r.Found.WrittenMillis), r.Required()
	maps.DeleteFunc(lacking, func(lane string, _ int64) bool { return r.Found.Lanes[lane] >= want.Lanes[lane] })
	if len(lacking) > 0 {
		return slices.Min(slices.Collect(maps.Values(lacking))), nil
	}
	if r.keptServing(want) {
		return storecheck.IntactUnknown, nil
	}
	return r.table.LastWritten(ctx)
}

// keptServing reports whether the database lacks commits although this process has seen no loss in it.
// Another copy has then made them, possibly long before this one's last commit.
func (r *request) keptServing(want storecheck.Position) bool {
	last, found := r.last, r.Found
	hasLast := last.Count > 0 && last.server == found.Server && last.generation == found.Identity.Generation && found.Lanes[last.Name] >= last.Count
	problem := judge(found.Identity, found.Lanes, want)
	return hasLast && problem != nil && problem.Cause == storecheck.Behind
}

func checkName(field, name string) error {
	if !nameRule.MatchString(name) {
		return fmt.Errorf("%w: %s must have 1 to 64 printable ASCII characters", ErrInvalid, field)
	}
	return nil
}

func checkIdentity(identity storecheck.Identity) error {
	if identity.Generation < 1 {
		return fmt.Errorf("%w: identity.generation must be positive", ErrInvalid)
	}
	return checkName("identity.id", identity.ID)
}

// bind gives the database an identity unless it has one. Either way, it fails unless the participant may raise lanes.
func (r *request) bind(ctx context.Context, identity storecheck.Identity) error {
	if err := checkIdentity(identity); err != nil {
		return err
	}
	if err := r.table.RequireWritable(ctx); err != nil || r.Found.Stored != "" {
		return err
	}
	return r.start(ctx, identity)
}

// start stores a new id or generation. No copy can have that yet, so it also admits the server.
func (r *request) start(ctx context.Context, next storecheck.Identity) error {
	if err := r.table.ReplaceIdentity(ctx, *r.Found, next); err != nil {
		return err
	}
	if err := r.read(ctx, ""); err != nil || r.Found.Identity != next { // An empty table has not named its server.
		return err
	}
	return r.admit(ctx, r.Found.serverHash())
}

func (r *request) admit(ctx context.Context, server string) error {
	reached := server == storecheck.AnyServer || server == r.Found.serverHash()
	if r.Found.Stored == "" || !reached || r.Found.Identity.Server == server {
		return nil
	}
	admitted := r.Found.Identity
	admitted.Server = server
	return r.table.ReplaceIdentity(ctx, *r.Found, admitted)
}

func (r *request) beginRecovery(ctx context.Context, next storecheck.Identity) (err error) {
	stored := r.Found.Identity
	if err := checkIdentity(next); err != nil || stored.ID == next.ID && stored.Generation >= next.Generation {
		return err
	}
	if next.IntactMillis, err = r.intactUntil(ctx); err != nil {
		return err
	}
	switch {
	case stored.ID == "" || stored.ID == next.ID:
	case stored.Seeded():
		next.IntactMillis = stored.IntactMillis
	default: // The times of another database say nothing about this one's transactions.
		next.IntactMillis = storecheck.IntactUnknown
	}
	next.Mark = storecheck.Recovering
	if err := r.start(ctx, next); err != nil {
		return err
	}
	r.m.expect(next.ID)
	return nil
}

func (r *request) finishRecovery(ctx context.Context, recovered storecheck.Identity) error {
	stored, problem := r.Found.Identity, r.Problem(r.claim, false)
	switch {
	case stored.ID != recovered.ID || stored.Generation != recovered.Generation:
		return ErrSuperseded
	case problem == nil:
		return nil
	case problem.Cause != storecheck.Recovering:
		return Untrusted(problem)
	}
	stored.Mark = ""
	stored.IntactMillis = 0
	if err := r.table.ReplaceIdentity(ctx, *r.Found, stored); err != nil {
		return err
	}
	return r.table.Witness(ctx) // A backup from the middle of the recovery must not pass for a later one.
}
