package control

import (
	"regexp"

	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Viewers must not see payloads, shell commands or the credentials in URLs. These functions change their arguments.

var number = regexp.MustCompile(`\b[0-9]+\b`)

// MaskFindings removes the parts that can hold payloads or balances.
func MaskFindings(list []reconcile.Finding) {
	for i := range list {
		f := &list[i]
		f.Evidence = nil
		f.Comparison = nil
		f.Differences = nil
		for _, text := range []*string{&f.Text, &f.Facts, &f.Repair, &f.Outcome} {
			*text = access.MaskURLs(*text)
			if f.Participant != "" {
				*text = number.ReplaceAllStringFunc(*text, access.Hide)
			}
		}
	}
}

// MaskRun hides the traffic switch command.
func MaskRun(r *failover.Run) {
	if r != nil && r.Plan.Loss != nil {
		r.Plan.Loss.OnSwitch = access.Hide(r.Plan.Loss.OnSwitch)
	}
}

// MaskAudit hides traffic switch commands and the credentials in URLs. The hashes no longer match such lines.
func MaskAudit(lines []conduct.Entry) {
	for i, line := range lines {
		if lines[i].Text = access.MaskURLs(line.Text); line.Act == Switch || line.Act == Switched {
			lines[i].Text = access.Hide(line.Text)
		}
	}
}

// MaskParticipants hides the credentials in endpoints.
func MaskParticipants(list []registry.Participant) {
	for _, p := range list {
		for region, endpoint := range p.Endpoints {
			p.Endpoints[region] = access.MaskURLs(endpoint)
		}
		for i, endpoint := range p.Former {
			p.Former[i] = access.MaskURLs(endpoint)
		}
	}
}

// MaskStatus hides the traffic switch command and the credentials in URLs.
func MaskStatus(status *Status) {
	MaskRun(status.Operation)
	status.Drift.Problem = access.MaskURLs(status.Drift.Problem)
	for i, r := range status.Regions {
		for k := range r.Components {
			r.Components[k].Cause = access.MaskURLs(r.Components[k].Cause)
		}
		if status.Regions[i].BlockedError = access.MaskURLs(r.BlockedError); r.Status != nil {
			r.Status.ApplyStuck = access.MaskURLs(r.Status.ApplyStuck)
			for k, c := range r.Status.Failures {
				r.Status.Failures[k].Cause = access.MaskURLs(c.Cause)
			}
			for k, tx := range r.Status.Stuck.Oldest {
				r.Status.Stuck.Oldest[k].Error = access.MaskURLs(tx.Error)
			}
		}
	}
	status.Verdict.Advice = access.MaskURLs(status.Verdict.Advice)
	status.Verdict.Protection = access.MaskURLs(status.Verdict.Protection)
	for i, issue := range status.Issues {
		status.Issues[i].Summary = access.MaskURLs(issue.Summary)
	}
}
