package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Participant returns one registered participant.
func (s Registry) Participant(ctx context.Context, name string) (*registry.Participant, error) {
	all, err := s.Participants(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(p registry.Participant) bool { return p.Name == name }); i >= 0 {
		return &all[i], nil
	}
	return nil, fail(NotFound, Action{Kind: ListParticipants}, "no participant %q", name)
}

// ParticipantRequest registers or changes a participant. Empty fields keep their values.
type ParticipantRequest struct {
	Name string `json:"name"`
	// Endpoints maps regions to base URLs.
	Endpoints    map[string]string `json:"endpoints,omitempty"`
	AccountField string            `json:"account_field,omitempty"`
	Placement    string            `json:"placement,omitempty"`
	// Databases is the number of databases of a participant that has only gRPC endpoints. Any other reports it.
	Databases int `json:"databases,omitempty"`
	// Tenants replaces the tenants that may use the participant. "*" admits all.
	Tenants []string `json:"tenants,omitempty"`
	// Force accepts lost capabilities, another participant's former endpoint, or a placement that may serve stale data.
	Force  bool `json:"force,omitempty"`
	DryRun bool `json:"dry_run,omitempty"`
	// UpgradeFormat lets the participant write the newest data format that all of its endpoints can read. A new one starts with it.
	UpgradeFormat bool `json:"upgrade_format,omitempty"`
}

// Registration is the result of SetParticipant.
type Registration struct {
	Participant registry.Participant `json:"participant"`
	// MissingEndpoints lists the regions that need an endpoint. Branches for their accounts wait.
	MissingEndpoints []string `json:"missing_endpoints,omitempty"`
}

// SetParticipant probes a participant's endpoints and registers it.
func (s Registry) SetParticipant(ctx context.Context, a Actor, req ParticipantRequest) (*Registration, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	p, err := s.planParticipant(ctx, &dep, req)
	if err != nil {
		return nil, err
	}
	out := &Registration{Participant: p}
	for _, region := range dep.Members() {
		if p.Endpoints[region] == "" && (p.Pins == nil || len(p.Pins[region]) > 0) {
			out.MissingEndpoints = append(out.MissingEndpoints, region)
		}
	}
	if req.DryRun {
		return out, nil
	}
	description := fmt.Sprintf("%s: %v, account field %q, %s, placement %s", p.Name, p.Endpoints, p.AccountField, Capabilities(p.Can), Placement(&p))
	if req.UpgradeFormat { // It cannot be undone, so it comes first.
		description = strings.Replace(description, ": ", ": --upgrade-format, ", 1)
	}
	if len(p.Tenants) > 0 {
		description += fmt.Sprintf(", tenants %q", p.Tenants)
	}
	if p.Format > 0 {
		description += fmt.Sprintf(", data format %d", p.Format)
	}
	if p.Compacts {
		description += ", compacts its history"
	}
	if p.ReplacesRows {
		description += ", stores postings without barrier rows"
	}
	err = s.audited(ctx, a, "participant set", description, func() error {
		if err := s.enableHistory(ctx, &p, req.UpgradeFormat); err != nil {
			return err
		}
		out.Participant = p
		if err := s.markFormat(ctx, &p); err != nil {
			return err
		}
		return registry.Set(ctx, s.Arbiter, p)
	})
	if errors.Is(err, arbiter.ErrChanged) {
		err = fail(Conflict, Action{Kind: ListParticipants}, "%w", err)
	}
	return out, err
}

func (s Registry) planParticipant(ctx context.Context, dep *arbiter.Deployment, req ParticipantRequest) (registry.Participant, error) {
	p, endpoints := registry.Participant{Name: req.Name}, map[string]string{}
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return p, err
	}
	before := table.Named(req.Name)
	if before != nil {
		p = *before
		maps.Copy(endpoints, before.Endpoints)
	}
	maps.Copy(endpoints, req.Endpoints)
	p = p.At(endpoints)
	if req.AccountField != "" {
		p.AccountField = req.AccountField
	}
	if len(req.Tenants) > 0 {
		p.Tenants = slices.Compact(slices.Sorted(slices.Values(req.Tenants)))
	}
	if req.Placement != "" {
		p.Placement = registry.Placement(req.Placement)
	}
	if err := p.Check(dep.Members()); err != nil {
		return p, &Error{Code: Invalid, Err: err}
	}
	for _, region := range slices.Sorted(maps.Keys(req.Endpoints)) {
		if had := table.Formerly(req.Endpoints[region]); had != nil && had.Name != p.Name && !req.Force {
			next := Action{Kind: SetEndpoint, Participant: p.Name, Region: region, Note: fmt.Sprintf("use another URL, or add --force once %s has no open transactions", had.Name)}
			return p, fail(Conflict, next, "nothing was changed: endpoint %s=%s previously belonged to %s, and branches that still use it would go to %s", region, req.Endpoints[region], had.Name, p.Name)
		}
	}
	can, err := s.probe(ctx, &p)
	if err != nil {
		return p, fail(Unavailable, probeAgain(err), "nothing was changed: %w", err)
	}
	if lost := lostCapabilities(p.Can, &can); lost != "" && !req.Force {
		return p, fail(Conflict, Action{Kind: Force, Note: "check the participant first: Lockstep stops using the capabilities that it has lost"}, "nothing was changed: %s could %s, and now reports that it cannot", p.Name, lost)
	}
	if err := planDatabases(&p, &can, req.Databases); err != nil {
		return p, &Error{Code: Invalid, Err: fmt.Errorf("nothing was changed: %w", err)}
	}
	if req.UpgradeFormat && can.History && !can.ReplaceRows {
		if err := s.requireEqualEndpoints(ctx, &p); err != nil {
			return p, err
		}
	}
	p.Compacts = can.History && (p.Compacts || before == nil || req.UpgradeFormat)
	p.ReplacesRows = p.Compacts && can.ReplaceRows && (p.ReplacesRows || before == nil || req.UpgradeFormat)
	if err := planFormat(&p, can.Format, before == nil, req.UpgradeFormat); err != nil {
		return p, err
	}
	p.Can = &can
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return p, err
	}
	p.UpdatePins(owners, dep.Name)
	if err := checkPlacementChange(before, &p, dep, owners); err != nil && !req.Force {
		return p, fail(Conflict, Action{Kind: Force, Note: "only if its data is current in every region"}, "nothing was changed: %w", err)
	}
	return p, nil
}

// RemoveParticipant deletes a registration and returns it.
func (s Registry) RemoveParticipant(ctx context.Context, a Actor, name string) (*registry.Participant, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	p, err := s.Participant(ctx, name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	return p, s.audited(ctx, a, "participant rm", p.Name, func() error {
		if err := registry.Remove(ctx, s.Arbiter, *p); err != nil {
			return err
		}
		return participantstore.Unbind(ctx, s.Arbiter, p)
	})
}

// lostCapabilities names the safety-relevant capabilities that a participant no longer has. had may be nil.
func lostCapabilities(had, can *registry.Capabilities) string {
	if had == nil {
		return ""
	}
	var lost []string
	for name, gone := range map[string]bool{"keep copies (apply)": had.Apply && !can.Apply, "refuse old epochs (fenced)": had.Fenced && !can.Fenced, "move accounts": had.Movable && !can.Movable} {
		if gone {
			lost = append(lost, name)
		}
	}
	slices.Sort(lost)
	return strings.Join(lost, ", ")
}

// probe returns the capabilities that all of a participant's endpoints have.
func (s participantCalls) probe(ctx context.Context, p *registry.Participant) (registry.Capabilities, error) {
	all := registry.Capabilities{Fenced: true, Batch: true, Apply: true, Movable: true, Tries: true, Settle: true, Hold: true, History: true, ReplaceRows: true}
	for i, region := range slices.Sorted(maps.Keys(p.Endpoints)) {
		can, err := place.Probe(ctx, s.participants(0), p.Endpoints[region])
		if err != nil {
			return all, probeError{fmt.Errorf("the endpoint in region %s does not answer: %w", region, err), p.Endpoints[region]}
		}
		if i > 0 && can.Databases != all.Databases {
			err := fmt.Errorf("the endpoint in region %s has %d databases, and another has %d; every region needs the same number", region, max(can.Databases, 1), max(all.Databases, 1))
			return all, probeError{err, p.Endpoints[region]}
		}
		all.Databases = can.Databases
		if i == 0 || can.Format < all.Format {
			all.Format = can.Format
		}
		all.Fenced, all.Batch = all.Fenced && can.Fenced, all.Batch && can.Batch
		all.Apply, all.Movable = all.Apply && can.Apply, all.Movable && can.Movable
		all.Tries, all.Settle = all.Tries && can.Tries, all.Settle && can.Settle
		all.Hold = all.Hold && can.Hold
		all.History = all.History && can.History
		all.ReplaceRows = all.ReplaceRows && can.ReplaceRows
		all.Plans = all.Plans || can.Plans
		all.Replay = all.Replay || can.Replay // The log may be in only one region.
	}
	return p.Placement.Restrict(all), nil
}

// probeError names the endpoint at which probe has failed.
type probeError struct {
	error
	endpoint string
}

func (e probeError) Unwrap() error { return e.error }

// probeAgain returns the next step after an error of probe.
func probeAgain(err error) Action {
	failed, _ := errors.AsType[probeError](err)
	return Action{Kind: CheckParticipant, Endpoint: failed.endpoint, Note: "from where the coordinators are"}
}

// Capabilities describes what a participant supports. Missing capabilities that affect safety are in capitals.
func Capabilities(can *registry.Capabilities) string {
	if can == nil {
		return "NOT PROBED"
	}
	var words []string
	word := func(has bool, yes, no string) {
		if !has {
			yes = no
		}
		words = append(words, yes)
	}
	word(can.Fenced, "fenced", "UNFENCED (calls from a previous owner are accepted)")
	word(can.Batch, "batch", "no batch")
	word(can.Apply, "apply", "NO COPIES (no apply)")
	word(can.Movable, "movable", "NOT MOVABLE (no release/adopt)")
	if can.Fenced {
		word(can.Tries, "tries", "NO TRIES (its open tries cannot be listed after a failover)")
		word(can.Settle, "settle", "no settle")
		word(can.Hold, "hold", "no hold")
	}
	if can.Replay {
		words = append(words, "replay")
	}
	if can.Plans {
		words = append(words, "plans")
	}
	if can.Databases > 1 {
		words = append(words, fmt.Sprintf("%d databases", can.Databases))
	}
	return strings.Join(words, ", ")
}
