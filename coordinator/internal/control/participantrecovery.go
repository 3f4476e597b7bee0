package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// ParticipantRecovery brings back a participant's databases in one region.
type ParticipantRecovery struct {
	// Name is a participant or one of its databases. Without it, all of the region's are checked.
	Name           string
	Region, Reason string
	// AcceptLoss continues although some transactions cannot be restored.
	AcceptLoss bool
	// Force also recovers a database that counts as current.
	Force bool
	// OldServerStopped is the operator's statement that the database's previous server serves nobody.
	OldServerStopped bool
	// Wait is how long a step may make no progress.
	Wait time.Duration
}

// RecoverParticipant returns nil once a coordinator has found each database current, and no case is left. Without Force, it leaves a current database alone.
func (s Registry) RecoverParticipant(ctx context.Context, a Actor, req ParticipantRecovery, progress func(string)) error {
	if err := cmp.Or(authorize(a), s.inFile("region", req.Region), checkReason(req.Reason)); err != nil {
		return err
	}
	if req.Wait <= 0 {
		return invalid("wait", "it must be positive")
	}
	databases, err := s.databasesToRecover(ctx, req)
	if err != nil {
		return err
	}
	if err := s.authorizeIn(ctx, a, req.Region); err != nil {
		return err
	}
	description := fmt.Sprintf("%s in %s: %s", strings.Join(databases, ", "), req.Region, req.Reason)
	if req.AcceptLoss {
		description += " (accepting lost transactions)"
	}
	if req.OldServerStopped {
		description += " (stating that the previous server has stopped)"
	}
	return s.audited(ctx, a, "participant recover", description, func() error {
		if req.AcceptLoss {
			if err := s.uncoverForOperator(ctx, a, req.Region, "a participant's database is recovered with a loss"); err != nil {
				return err
			}
		}
		var cases []string
		for _, database := range databases {
			left, err := s.recoverDatabase(ctx, a, database, req, progress)
			if err != nil {
				return err
			}
			cases = append(cases, left...)
		}
		return req.requireNone(cases)
	})
}

// RecoverWithoutArbiter is RecoverParticipant for one database of --participant-databases. The coordinator that send reaches audits it.
func RecoverWithoutArbiter(ctx context.Context, req ParticipantRecovery, timeout time.Duration, send RecoverySender, progress func(string)) error {
	switch {
	case req.Name == "":
		return invalid("", "without --context, give the participant's name from --participant-databases")
	case req.Wait <= 0:
		return invalid("wait", "it must be positive")
	}
	if err := checkReason(req.Reason); err != nil {
		return err
	}
	req.Region = "the region"
	cases, err := (&Service{Timeout: timeout}).Registry().followRecovery(ctx, req.Name, req, send, progress)
	return cmp.Or(err, req.requireNone(cases))
}

// RecoverySender posts a request to a coordinator's storerecovery.Path.
type RecoverySender func(ctx context.Context, request storerecovery.Request) (storerecovery.Progress, error)

func (req ParticipantRecovery) requireNone(cases []string) error {
	if len(cases) > 0 && !req.AcceptLoss {
		return fail(Incomplete, Action{Kind: ScanDrift}, "the databases in %s serve again, but %d accounts could not be restored: %s", req.Region, len(cases), cases[0])
	}
	return nil
}

func (s Registry) databasesToRecover(ctx context.Context, req ParticipantRecovery) (names []string, _ error) {
	if req.Name == "" && (req.Force || req.AcceptLoss) {
		return nil, invalid("", "--force and --accept-loss require a participant's name")
	}
	all, participantsErr := s.Participants(ctx)
	left, err := s.spared(ctx)
	if err := cmp.Or(participantsErr, err); err != nil {
		return nil, err
	}
	for _, p := range all {
		for _, database := range withoutDatabases(p.Databases(), left.skipped) {
			if database.Endpoints[req.Region] != "" && slices.Contains([]string{"", p.Name, database.Name}, req.Name) {
				names = append(names, database.Name)
			}
		}
	}
	if len(names) == 0 {
		return nil, fail(NotFound, Action{Kind: ListParticipants}, "no participant %.64q has an endpoint in %s", req.Name, req.Region)
	}
	return names, nil
}

// recoverDatabase returns the cases that the recovery has listed, and writes them to the audit log.
func (s Registry) recoverDatabase(ctx context.Context, a Actor, database string, req ParticipantRecovery, progress func(string)) (cases []string, _ error) {
	cases, err := s.followRecovery(ctx, database, req, func(ctx context.Context, request storerecovery.Request) (state storerecovery.Progress, _ error) {
		body, err := json.Marshal(request)
		if err == nil {
			body, err = s.Regions.InTurn(ctx, req.Region, http.MethodPost, storerecovery.Path, body)
		}
		if err == nil {
			err = json.Unmarshal(body, &state)
		}
		return state, err
	}, progress)
	for _, text := range cases {
		if err == nil {
			err = s.Audit(ctx, a, "participant recover", database+" in "+req.Region+": "+text, "")
		}
	}
	return cases, err
}

// followRecovery starts a recovery, and waits for its end. The coordinator continues if this command stops.
func (s Registry) followRecovery(ctx context.Context, database string, req ParticipantRecovery, send RecoverySender, progress func(string)) (cases []string, _ error) {
	request := storerecovery.Request{Database: database, AcceptLoss: req.AcceptLoss, Force: req.Force, OldServerStopped: req.OldServerStopped, Resume: true}
	err := s.await(ctx, req.Wait, progress, func(ctx context.Context) (string, error) {
		state, err := send(ctx, request)
		if err == nil {
			cases = state.Cases
		}
		if refusal, ok := errors.AsType[*Error](err); ok {
			return "", refusal
		}
		switch {
		case adminclient.HasStatus(err, http.StatusNotFound):
			return "", fail(Conflict, Action{Kind: ShowDetails}, "upgrade the coordinators of %s first: %w", req.Region, err)
		case err != nil:
			return fmt.Sprintf("%s: waiting for %s: %v", database, req.Region, err), nil
		case state.Unchecked && req.Name == "":
			progress(database + ": NOT CHECKED: " + state.Stopped)
			return "", nil
		case state.NeedsConsent:
			return "", fail(ConsentRequired, Action{Participant: database}, "%s in %s is not recovered: %s", database, req.Region, state.Stopped)
		case state.Stopped != "":
			return "", fail(Conflict, Action{Kind: ShowStatus}, "%s in %s is not recovered: %s", database, req.Region, state.Stopped)
		case state.Done:
			if state.NotCompared != "" {
				progress(database + ": NOT COMPARED: " + state.NotCompared)
			}
			progress(database + ": " + state.Step)
			return "", nil
		}
		request.Resume = false
		return database + ": " + state.Step, nil
	})
	for _, text := range cases {
		progress(database + ": " + text)
	}
	return cases, err
}

// awaitReplicas waits for the recoveries that a region without slots starts by itself, as after a seed. It accepts no loss.
func (s Registry) awaitReplicas(ctx context.Context, a Actor, region string, wait time.Duration, progress func(string)) error {
	all, err := s.databases(ctx)
	if err != nil {
		return err
	}
	req := ParticipantRecovery{Region: region, Wait: wait}
	for _, database := range all {
		if database.Can == nil || !database.Can.Apply || database.Endpoints[region] == "" {
			continue
		}
		cases, err := s.recoverDatabase(ctx, a, database.Name, req, progress)
		switch {
		case adminclient.HasStatus(err, http.StatusNotFound): // An older release checks no database.
			return nil
		case CodeOf(err) == ConsentRequired: // Only participant recover can give that consent.
			return fail(Conflict, Action{Kind: RecoverParticipant, Region: region}, "%v", err)
		case err != nil:
			return err
		case len(cases) > 0:
			return req.requireNone(cases)
		}
	}
	return nil
}

// participantAction is the next step for a participant that is failing.
func participantAction(c health.Component) Action {
	if c.Confined != "" {
		return Action{Kind: TakeOver, Endpoint: c.Confined, Note: "only if the original deployment is gone; in a copy, register its own endpoints instead"}
	}
	if c.FenceAhead {
		return Action{Kind: ArbiterRestored, Note: "after you have stopped any copy; then scan for drift"}
	}
	if c.Store == "" {
		return Action{Kind: ListParticipants, Note: "shows its address; repair its process or its database there"}
	}
	if c.Store == string(storecheck.Several) {
		return Action{Kind: RecoverParticipant, Region: c.Region, Note: "after all of its processes use one database"}
	}
	if c.Store == string(storecheck.NewServer) {
		return Action{Kind: AdmitServer, Region: c.Region, Note: "only if the previous server has stopped and this one has all of its commits; nothing is needed if those coordinators answer again"}
	}
	return Action{Kind: RecoverParticipant, Region: c.Region, Note: "unless it only runs on the wrong database; then correct that and restart it"}
}

// storeChecks returns a failed check for each of a region's participants that must not use its database,
// and a warning for each that has stopped checking it.
func (s Monitor) storeChecks(ctx context.Context, region string) (checks []Check) {
	var components []health.Component
	if err := s.Regions.Call(ctx, region, http.MethodGet, health.Path, &components); err != nil && !adminclient.HasStatus(err, http.StatusNotFound) {
		return []Check{{Name: "participants' databases in " + region, Text: err.Error()}}
	}
	left, err := s.spared(ctx)
	if err != nil {
		return []Check{{Name: "participants' databases in " + region, Text: err.Error()}}
	}
	for _, c := range components {
		switch name := "database of " + c.String(); {
		case left.ignores(s.rejoining, c):
		case c.Store != "":
			checks = append(checks, Check{Name: name, Text: c.Cause, Action: participantAction(c)})
		case c.Unchecked:
			checks = append(checks, Check{Name: name, OK: true, Warning: true,
				Text: "it is no longer checked, so a restored or wrong database would not be noticed; upgrade the participant's SDK, or grant it lockstep_store"})
		}
	}
	return checks
}

// recoverParticipants brings back the region's databases if one needs it. It accepts no loss.
func (r *RecoveryRun) recoverParticipants(ctx context.Context) error {
	needsRecovery := func(c Check) bool { return c.Action.Kind == RecoverParticipant }
	if !slices.ContainsFunc(r.s.monitor.storeChecks(ctx, r.req.Region), needsRecovery) {
		return nil
	}
	if err := r.mode.permitChange(ctx, "a participant's database is recovered"); err != nil {
		return err
	}
	req := ParticipantRecovery{Region: r.req.Region, Reason: r.req.Reason, Wait: r.wait()}
	err := r.s.registry.RecoverParticipant(ctx, r.actor, req, r.progress)
	if CodeOf(err) == ConsentRequired { // That is not the consent of --disks-lost.
		return fail(Conflict, Action{Kind: RecoverParticipant, Region: req.Region}, "%v", err)
	}
	return err
}
