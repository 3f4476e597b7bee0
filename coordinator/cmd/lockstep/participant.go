package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/registry"
)

type participantCmd struct {
	Set     participantSetCmd     `cmd:"" help:"Register or change a participant, with one endpoint per region. Lockstep probes the endpoints first."`
	List    participantListCmd    `cmd:"" help:"List the participants and their capabilities."`
	Probe   participantProbeCmd   `cmd:"" help:"Probe a participant's endpoints again and store their capabilities."`
	Recover participantRecoverCmd `cmd:"" help:"Bring back a participant's database that is empty or was restored, from the other regions and the journal. Repeat it to resume."`
	Rm      participantRmCmd      `cmd:"" help:"Remove a participant and its current and former endpoints. Branches that name it wait, and branches that use its URLs are no longer replicated. To change an endpoint, use set."`
}

type participantSetCmd struct {
	contextFile
	dryRun
	Name         string            `arg:"" help:"Name of the participant."`
	Endpoint     map[string]string `help:"The participant's base URL in a region." placeholder:"REGION=URL" mapsep:","`
	Force        bool              `help:"Make the change even if the participant has lost a capability such as replication or fencing, an endpoint belonged to another participant, or the new placement may serve stale data."`
	AccountField string            `help:"JSON payload field that holds the account, for branches that do not name one." placeholder:"FIELD"`
	Placement    string            `help:"Where its data is: shared (all endpoints use one database), pinned (each account is in one region) or replicated (Lockstep keeps replicas). Inferred until you declare it." placeholder:"KIND"`

	Databases int `help:"For a participant with only gRPC endpoints: its number of databases, so that Lockstep checks each one. Its branches must name their accounts." placeholder:"N"`

	Tenant []string `help:"Tenants that may use the participant, or * for all. It replaces the stored list. Without a list, every caller may use it." placeholder:"NAME"`

	UpgradeFormat bool `help:"Let the participant write the newest data format that all its endpoints can read. Upgrade all its processes first: older releases then refuse its databases, and this cannot be undone."`
}

// Run registers a participant.
func (c *participantSetCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *participantSetCmd) run(e *env, o *opened) error {
	result, err := o.Registry().SetParticipant(e.ctx, actor(c.Who), control.ParticipantRequest{Name: c.Name, Endpoints: c.Endpoint, AccountField: c.AccountField, Placement: c.Placement, Databases: c.Databases, Tenants: c.Tenant, Force: c.Force, UpgradeFormat: c.UpgradeFormat, DryRun: c.DryRun})
	if refusal, ok := errors.AsType[*control.Error](err); ok && refusal.Action.Kind == control.Force {
		force := "--force"
		if c.Placement != "" {
			force = "--placement " + c.Placement + " --force"
		}
		for _, tenant := range c.Tenant {
			force += " --tenant " + shellQuote(tenant)
		}
		return &failure{err, fmt.Sprintf("lockstep participant set %s %s%s %s  # %s", c.Name, force, whoFlag(c.Who), c.here(), refusal.Action.Note)}
	}
	if err != nil {
		return err
	}
	p := &result.Participant
	placement := "placement: " + control.Placement(p)
	if p.Placement == "" && p.EffectivePlacement() == registry.Pinned {
		placement += ". After a failover, its accounts in the failed region are unavailable. If all endpoints use one database, add --placement shared."
	}
	fmt.Fprintln(e.out, placement)
	if len(p.Tenants) > 0 {
		fmt.Fprintln(e.out, "tenants:", strings.Join(p.Tenants, ", "))
	}
	if c.DryRun {
		fmt.Fprint(e.out, "would write ")
	}
	fmt.Fprintf(e.out, "%s: %s\n", p.Name, control.Capabilities(p.Can))
	if p.Can.Format > p.Format {
		fmt.Fprintf(e.out, "data format: %d. Its endpoints can read format %d; switch with --upgrade-format once you will not roll back.\n", max(p.Format, 1), p.Can.Format)
	} else if p.Format > 0 {
		fmt.Fprintf(e.out, "data format: %d\n", p.Format)
	}
	switch {
	case p.ReplacesRows:
		fmt.Fprintln(e.out, "storage: postings have no barrier rows (version 4 of the replicated accounts schema)")
	case p.Can.History && !p.Compacts:
		fmt.Fprintln(e.out, "history: kept in full and carried by every handover. Switch to compaction with --upgrade-format once you will not roll back.")
	case p.Can.ReplaceRows:
		fmt.Fprintln(e.out, "storage: every posting keeps its barrier rows. Switch to the smaller format with --upgrade-format once you will not roll back.")
	}
	if missing := result.MissingEndpoints; len(missing) > 0 {
		fmt.Fprintf(e.out, "NO ENDPOINT in region %s: branches for accounts homed there will wait\n", missing[0])
		next(e.out, c.command(o, control.Action{Kind: control.SetEndpoint, Participant: p.Name, Region: missing[0]}))
	}
	return nil
}

type participantListCmd struct {
	contextFile
	Output string `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
}

// Run lists participants.
func (c *participantListCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *participantListCmd) run(e *env, o *opened) error {
	all, err := o.read.Participants(e.ctx)
	if err != nil {
		return err
	}
	if c.Output == "json" {
		return json.NewEncoder(e.out).Encode(all)
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tENDPOINTS\tCAN\tPLACEMENT\tTENANTS")
	unfenced := ""
	for _, p := range all {
		var ends []string
		for _, region := range slices.Sorted(maps.Keys(p.Endpoints)) {
			ends = append(ends, region+"="+p.Endpoints[region])
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", p.Name, strings.Join(ends, " "), control.Capabilities(p.Can), control.Placement(&p), cmp.Or(strings.Join(p.Tenants, ","), "not restricted"))
		if p.Can == nil || !p.Can.Fenced {
			unfenced = p.Name
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if unfenced != "" {
		fmt.Fprintf(e.out, "next: lockstep participant probe %s %s\n", unfenced, c.here())
	}
	return nil
}

type participantProbeCmd struct {
	contextFile
	dryRun
	Name string `arg:"" help:"Name of the participant."`
}

// Run probes a participant.
func (c *participantProbeCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *participantProbeCmd) run(e *env, o *opened) error {
	if _, err := o.Registry().Participant(e.ctx, c.Name); err != nil {
		return err
	}
	return (&participantSetCmd{contextFile: c.contextFile, dryRun: c.dryRun, Name: c.Name}).run(e, o)
}

type participantRmCmd struct {
	contextFile
	dryRun
	Name string `arg:"" help:"Name of the participant."`
}

// Run removes a participant.
func (c *participantRmCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *participantRmCmd) run(e *env, o *opened) error {
	p, err := o.Registry().Participant(e.ctx, c.Name)
	if err != nil {
		return err
	}
	if c.DryRun {
		fmt.Fprintf(e.out, "would remove %s\n", p.Name)
	} else if p, err = o.Registry().RemoveParticipant(e.ctx, actor(c.Who), c.Name); err != nil {
		return err
	} else {
		fmt.Fprintf(e.out, "%s is removed\n", p.Name)
	}
	c.meaning(e, p)
	return nil
}

// meaning says what becomes of branches without their participant.
func (c *participantRmCmd) meaning(e *env, p *registry.Participant) {
	urls := slices.Concat(slices.Collect(maps.Values(p.Endpoints)), p.Former)
	slices.Sort(urls)
	fmt.Fprintf(e.out, "branches that name it (%s%s) wait until it is registered again\n", registry.Scheme, p.Name)
	fmt.Fprintf(e.out, "branches that use its URLs (%s) still run, but their effects are NEVER REPLICATED\n", strings.Join(slices.Compact(urls), ", "))
}
