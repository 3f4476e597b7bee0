package control

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Divergent is a transaction whose outcome differs between a failed region and its slot's new owner.
type Divergent struct {
	Gid    string `json:"gid"`
	Slot   int    `json:"slot"`
	Origin string `json:"origin"`
	// Theirs is the failed region's decision. Ours is the state at the owner: commit, abort, in doubt, unknown or open.
	Theirs string `json:"theirs"`
	Ours   string `json:"ours"`
	Owner  string `json:"owner"`
	// Legs are the effects of its confirms. Unsaid lists the branches whose participant does not report effects.
	Legs   []Leg    `json:"legs,omitempty"`
	Unsaid []string `json:"unsaid,omitempty"`
	// Waits says why a transaction on which both regions agree has not been posted.
	Waits string `json:"waits,omitempty"`
	// Book describes the proposed settlement.
	Book   []string `json:"book,omitempty"`
	Action Action   `json:"action,omitzero"`

	branches []replica.DivergedBranch
	ids      map[string][]int64 // of the divergence records, by region
	recordIn string             // a region that has the decision
	note     string             // how it was settled, if it was
}

// Leg is a branch's effect on an account.
type Leg struct {
	Branch string `json:"branch"`
	place.Effect
}

// Divergences lists the divergent transactions.
type Divergences struct {
	Transactions []*Divergent `json:"transactions"`
	// Unheard says why the list may be incomplete.
	Unheard []string `json:"unheard,omitempty"`

	// unanswered is Unheard with each entry's region.
	unanswered []unansweredRegion
}

// unansweredRegion is a region that has not answered a request. text says so in a whole sentence.
type unansweredRegion struct{ region, text string }

const divergencePage = 1000

// Divergences asks every region for its divergence records, and each transaction's owner for its outcome.
func (s Recovery) Divergences(ctx context.Context) (*Divergences, error) {
	all, err := s.divergentOutcomes(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return nil, err
	}
	var g errgroup.Group
	g.SetLimit(conduct.AsksAtOnce)
	for _, d := range all.Transactions {
		g.Go(func() error {
			s.addEffects(ctx, table, d)
			d.propose()
			return nil
		})
	}
	return all, g.Wait()
}

// divergentOutcomes is Divergences without effects and proposals. Only each request has a time limit, because the list may be long.
func (s Recovery) divergentOutcomes(ctx context.Context) (*Divergences, error) {
	owners, err := s.owners(ctx)
	if err != nil {
		return nil, err
	}
	byGid, unheard := s.divergenceRecords(ctx)
	waits, more := s.waitingReasons(ctx)
	all := &Divergences{Transactions: []*Divergent{}, unanswered: append(unheard, more...)}
	for _, u := range all.unanswered {
		all.Unheard = append(all.Unheard, u.text)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(conduct.AsksAtOnce)
	for gid, d := range byGid {
		d.Owner, d.Waits = owners[d.Slot].Region, waits[gid]
		g.Go(func() (err error) {
			d.Ours, err = s.outcomeAtOwner(ctx, d)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for _, gid := range slices.Sorted(maps.Keys(byGid)) {
		if d := byGid[gid]; !d.agrees() {
			all.Transactions = append(all.Transactions, d)
		}
	}
	return all, nil
}

// agrees reports whether there is nothing to settle: both outcomes match, or the owner never knew an aborted transaction.
func (d *Divergent) agrees() bool {
	return d.Waits == "" && (d.Theirs == d.Ours || d.Theirs == "abort" && d.Ours == "unknown")
}

func (s Recovery) divergenceRecords(ctx context.Context) (byGid map[string]*Divergent, unheard []unansweredRegion) {
	byGid = map[string]*Divergent{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, region := range s.File.Names() {
		all.Go(func() {
			var list []*replica.DivergenceInfo
			err := s.eachDivergence(ctx, region, false, func(info *replica.DivergenceInfo) { list = append(list, info) })
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unheard = append(unheard, unansweredRegion{region, fmt.Sprintf("%s did not return its divergence record: %v", region, err)})
			}
			for _, info := range list {
				gather(byGid, region, info)
			}
		})
	}
	all.Wait()
	slices.SortFunc(unheard, func(a, b unansweredRegion) int { return cmp.Compare(a.region, b.region) })
	return byGid, unheard
}

// eachDivergence visits all of a region's divergence records, including the settled ones if asked.
func (s deployment) eachDivergence(ctx context.Context, region string, settled bool, visit func(*replica.DivergenceInfo)) error {
	for before := ""; ; {
		raw, err := s.Regions.Any(ctx, region, fmt.Sprintf("/v1/region/divergence?limit=%d&settled=%t%s", divergencePage, settled, before), nil)
		if err != nil {
			return err
		}
		var page []replica.DivergenceInfo
		if err := json.Unmarshal(raw, &page); err != nil {
			return err
		}
		for i := range page {
			visit(&page[i])
		}
		if len(page) < divergencePage {
			return nil
		}
		before = fmt.Sprintf("&before=%d", page[len(page)-1].ID)
	}
}

// gather adds a divergence record to its transaction.
func gather(byGid map[string]*Divergent, region string, info *replica.DivergenceInfo) {
	if info.Gid == "" || info.Decided == "" {
		return // Without a decision, no client saw an outcome.
	}
	d := byGid[info.Gid]
	if d == nil {
		d = &Divergent{Gid: info.Gid, Slot: info.Slot, Origin: info.Origin, ids: map[string][]int64{}}
		byGid[info.Gid] = d
	}
	d.Theirs, d.note = info.Decided, cmp.Or(d.note, info.Settled)
	if info.Kind == "decision" {
		d.recordIn = region
	}
	d.ids[region] = append(d.ids[region], info.ID)
	if len(info.Branches) > 0 {
		d.branches = info.Branches
	}
}

// waitingReasons returns, by gid, why returned regions have not completed the recovery of their transactions.
func (s Recovery) waitingReasons(ctx context.Context) (reasons map[string]string, unheard []unansweredRegion) {
	reasons = map[string]string{}
	names := s.File.Names()
	regions := make([]Region, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { regions[i] = s.region(ctx, name) }) // Each coordinator knows only what it worked on.
	}
	all.Wait()
	for i, r := range regions {
		if r.Status == nil {
			unheard = append(unheard, unansweredRegion{names[i], fmt.Sprintf("%s did not report its recovery state: %s", names[i], r.Error)})
			continue
		}
		for _, d := range r.Status.Diverged {
			reasons[d.Gid] = d.Why
		}
	}
	return reasons, unheard
}

func withGid(path, gid string) string { return path + "?" + url.Values{"gid": {gid}}.Encode() }

func (s Recovery) atOwner(ctx context.Context, d *Divergent) (tx admin.Transaction, err error) {
	err = s.Regions.Call(ctx, d.Owner, http.MethodGet, withGid("/v1/transaction", d.Gid), &tx)
	return tx, err
}

func (s Recovery) outcomeAtOwner(ctx context.Context, d *Divergent) (string, error) {
	switch tx, err := s.atOwner(ctx, d); {
	case adminclient.HasStatus(err, http.StatusNotFound):
		return "unknown", nil
	case err != nil:
		return "", fmt.Errorf("%s could not be asked for the state of %s: %w", d.Owner, text.Escape(text.Quote(d.Gid)), err)
	case tx.Status == "in-doubt":
		return "in doubt", nil
	default:
		return cmp.Or(tx.Decided(), "open"), nil
	}
}

// divergentByGid also finds a transaction that is not listed, because it is settled or the failed region's record is gone.
func (s Recovery) divergentByGid(ctx context.Context, listed *Divergences, gid string) (*Divergent, error) {
	if i := slices.IndexFunc(listed.Transactions, func(d *Divergent) bool { return d.Gid == gid }); i >= 0 {
		return listed.Transactions[i], nil
	}
	owners, err := s.owners(ctx)
	if err != nil {
		return nil, err
	}
	d := &Divergent{Gid: gid, Owner: owners[slot.Of(gid)].Region, ids: map[string][]int64{}}
	for _, region := range s.File.Names() {
		if err := s.eachDivergence(ctx, region, true, func(info *replica.DivergenceInfo) {
			if info.Gid == gid {
				gather(map[string]*Divergent{gid: d}, region, info)
			}
		}); err != nil {
			return nil, err
		}
	}
	d.Ours, err = s.outcomeAtOwner(ctx, d)
	return d, err
}

// addEffects asks each branch's participant, in any region that answers, what its confirm does.
func (s Recovery) addEffects(ctx context.Context, table *registry.Table, d *Divergent) {
	client := s.participants(s.Regions.Timeout())
	for _, b := range d.branches {
		part, path := table.Split(b.Confirm)
		answered := part != nil && slices.ContainsFunc(slices.Sorted(maps.Keys(part.Endpoints)), func(region string) bool {
			effects, err := place.Effects(ctx, client, part.Endpoints[region], path, b.Payload)
			if err != nil {
				return false
			}
			for _, effect := range effects {
				d.Legs = append(d.Legs, Leg{b.ID, effect})
			}
			return true
		})
		if !answered {
			d.Unsaid = append(d.Unsaid, b.ID)
		}
	}
}

// propose describes the settlement.
func (d *Divergent) propose() {
	var legs []string
	for _, l := range d.Legs {
		if l.Amount == 0 { // For example, an order's own branch.
			legs = append(legs, l.Account+" (no amount)")
			continue
		}
		sign := "+"
		if l.Debit {
			sign = "-"
		}
		legs = append(legs, fmt.Sprintf("%s %s%d %s", l.Account, sign, l.Amount, l.Currency))
	}
	switch {
	case d.Ours == d.Theirs:
		d.Book = append([]string{"both regions agree, but posting is pending: " + d.Waits}, legs...)
		d.Book = append(d.Book, "if an account has insufficient funds, transfer the shortfall to it; Lockstep then retries the posting")
		d.Action = Action{Kind: ListDivergence}
	case d.Ours == "commit", d.Ours == "abort":
		d.Book = append([]string{"the commit wins: region divergence post applies its branches wherever they are missing; do not pay them by hand"}, legs...)
		d.Action = Action{Kind: SettleDivergence, ID: d.Gid}
	case d.Theirs == "commit":
		d.Book = append([]string{"the failed region committed it: region divergence post applies it from its record"}, legs...)
		d.Action = Action{Kind: Resolve, Region: d.Origin, ID: d.Gid, Decision: "commit"}
	default:
		d.Book = []string{"it aborted there: abort it"}
		d.Action = Action{Kind: Resolve, Region: d.Origin, ID: d.Gid, Decision: "abort"}
	}
}
