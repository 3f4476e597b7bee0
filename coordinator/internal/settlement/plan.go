package settlement

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The states of a branch in one database.
const (
	Posted    = "posted"
	cancelled = "cancelled"
	missing   = "missing"
)

// Posting is one branch in one of its participant's databases.
type Posting struct {
	Branch      string `json:"branch"`
	Participant string `json:"participant"`
	Region      string `json:"region"`
	Found       string `json:"found"`
	// Effects is empty if the participant does not describe its payloads.
	Effects []place.Effect `json:"effects,omitempty"`

	branch      *txn.Branch
	endpoint    string
	applyURL    string // empty without replicas
	accountSlot int
	home        bool
	booked      []place.Effect // the entries of a posted branch, if the participant reports them
}

func (p *Posting) String() string {
	text := fmt.Sprintf("branch %s at %s in %s", p.Branch, p.Participant, p.Region)
	for _, e := range p.Effects {
		verb := "credit"
		if e.Debit {
			verb = "debit"
		}
		text += fmt.Sprintf(" (%s %s by %d)", verb, e.Account, e.Amount)
	}
	return text
}

// order puts debits before credits and homes before replicas, so that insufficient funds stop a settlement before it credits anybody.
func (p *Posting) order() (n int) {
	if !slices.ContainsFunc(p.Effects, func(e place.Effect) bool { return e.Debit }) {
		n += 2
	}
	if !p.home {
		n++
	}
	return n
}

// plan inspects each branch in each database. Without a conflict it covers only replicated branches: the owner confirms the others.
func (s *Settler) plan(ctx context.Context, state *txn.State, conflict bool) ([]Posting, error) {
	if conflict && (state.Mode == txn.ModeXA || state.Mode == txn.ModeWorkflow) {
		return nil, fmt.Errorf("%w: only its client can run the branches of mode %s again", ErrManual, state.Mode)
	}
	postings, err := s.locateAll(ctx, state, conflict)
	if err != nil {
		return nil, err
	}
	return s.inspect(ctx, state, postings)
}

func (s *Settler) locateAll(ctx context.Context, state *txn.State, conflict bool) ([]Posting, error) {
	located := make([][]Posting, len(state.Branches))
	var group errgroup.Group
	group.SetLimit(requestsAtOnce)
	for i := range state.Branches {
		group.Go(func() (err error) {
			located[i], err = s.locate(ctx, state, &state.Branches[i], conflict)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(located...), nil
}

// locate lists the databases that must have a branch.
func (s *Settler) locate(ctx context.Context, state *txn.State, b *txn.Branch, conflict bool) ([]Posting, error) {
	url := b.Confirm
	if state.Mode == txn.ModeSaga {
		url = b.Try
	}
	if url == "" || b.Message || state.Mode == txn.ModeMsg {
		return nil, nil
	}
	part, path := s.Table.SplitDatabase(url, b.Account, b.Payload, slot.Of(string(state.Gid)))
	inspectable := part != nil && part.Can != nil && part.Can.Tries
	applyPath := sibling(path, "apply")
	replicated := inspectable && part.EffectivePlacement() == registry.Replicated && state.Mode == txn.ModeTCC && applyPath != ""
	if !conflict && !replicated {
		return nil, nil
	}
	if !inspectable {
		return nil, fmt.Errorf("%w: branch %s (%s) is not at a registered participant that serves /lockstep/inspect", ErrManual, b.ID, url)
	}
	n := s.Table.AccountSlot(url, b.Account, b.Payload, slot.Of(string(state.Gid)))
	home := part.DataRegion(n, s.Owners[n], func(index int) string { return s.Regions[index-1] })
	// Effects only order and describe the postings. An unreachable endpoint fails the inspection that follows.
	effects, _ := place.Effects(ctx, s.HTTP, part.Endpoints[home], path, b.Payload)
	var out []Posting
	for _, region := range s.Regions {
		p := Posting{Branch: string(b.ID), Participant: part.Name, Region: region, Effects: effects,
			branch: b, endpoint: strings.TrimSuffix(part.Endpoints[region], "/"), accountSlot: n, home: region == home}
		if replicated {
			p.applyURL = p.endpoint + applyPath
		}
		if p.home || replicated && p.endpoint != "" {
			out = append(out, p)
		}
	}
	return out, nil
}

// sibling returns the address of another operation of a branch, or "" if confirm does not follow the SDK's naming.
func sibling(confirm, op string) string {
	path, _, _ := strings.Cut(confirm, "?")
	base, ok := strings.CutSuffix(path, "/confirm")
	if !ok {
		return ""
	}
	return base + "/" + op + confirm[len(path):]
}
