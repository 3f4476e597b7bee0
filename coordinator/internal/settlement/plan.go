package settlement

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// The states of a branch in one database.
const (
	Posted    = "posted"
	cancelled = "cancelled"
	missing   = "missing"
	// unknown means that the database contradicts itself, or that its rows prove nothing.
	unknown = "unknown"
)

// Posting is one branch in one of its participant's databases.
type Posting struct {
	Branch      string `json:"branch"`
	Participant string `json:"participant"`
	Region      string `json:"region"`
	Found       string `json:"found"`
	// Effects is empty if the participant does not describe its payloads.
	Effects []protocol.Effect `json:"effects,omitempty"`

	record   posting.Record
	evidence posting.Evidence
}

func (p *Posting) String() string {
	r := posting.Record{Branch: &txn.Branch{ID: txn.BranchID(p.Branch)}, Site: posting.Site{Participant: p.Participant, Region: p.Region}, Effects: p.Effects}
	return r.String()
}

// plan inspects each branch in each database. Without a conflict it covers only replicated branches: the owner confirms the others.
func (s *Settler) plan(ctx context.Context, state *txn.State, conflict bool) ([]Posting, error) {
	if conflict && (state.Mode == txn.ModeXA || state.Mode == txn.ModeWorkflow) {
		return nil, fmt.Errorf("%w: only its client can run the branches of mode %s again", ErrManual, state.Mode)
	}
	records, err := s.locate(ctx, state, conflict)
	if err != nil {
		return nil, err
	}
	return s.inspect(ctx, records)
}

// locate lists the databases that must have each branch.
func (s *Settler) locate(ctx context.Context, state *txn.State, conflict bool) (all []posting.Record, _ error) {
	for i := range state.Branches {
		records, err := s.deployment().Locate(state, &state.Branches[i])
		switch {
		case !conflict && !slices.ContainsFunc(records, func(r posting.Record) bool { return r.Apply != "" }):
		case err != nil:
			return nil, s.explain(ctx, err)
		default:
			all = append(all, records...)
		}
	}
	return all, s.runner().Describe(ctx, all)
}

// inspect returns the records with their current state.
func (s *Settler) inspect(ctx context.Context, records []posting.Record) ([]Posting, error) {
	evidence, err := s.runner().Inspect(ctx, records)
	if err != nil {
		return nil, s.explain(ctx, err)
	}
	var postings []Posting
	for i, r := range records {
		p := Posting{Branch: string(r.Branch.ID), Participant: r.Participant, Region: r.Region, Found: missing, Effects: r.Effects, record: r, evidence: evidence[i]}
		switch d := posting.Decide(r, evidence[i], posting.Overrule); {
		case d.Done():
			p.Found = Posted
		case d.Reopen:
			p.Found = cancelled
		case d.Stop != "":
			p.Found = unknown
		}
		postings = append(postings, p)
	}
	return postings, nil
}

// provesCommit reports whether the branch was confirmed in this database, even if its posting has been lost since.
func (p *Posting) provesCommit() bool {
	return p.evidence.Found != nil && !p.evidence.Found.Cancelled() && (p.evidence.Found.Posted() || p.evidence.Found.Confirmed())
}

// split returns the arguments of posting.Runner.Post.
func split(postings []Posting) (records []posting.Record, evidence []posting.Evidence) {
	for _, p := range postings {
		records, evidence = append(records, p.record), append(evidence, p.evidence)
	}
	return records, evidence
}
