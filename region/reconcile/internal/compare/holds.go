package compare

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// openHolds stands for no time from which on holds were posted.
const openHolds = -1

// holds looks for holds of transactions that nobody knows, made before a time: open ones, or, where postedFrom is a time, those
// posted from then on; seen are gids that need not be asked for. A coordinator that has lost the transaction and a hold that nobody asked for look alike from here: neither
// is ever ended by a guess. Where one region does not answer nothing is said, for it may be its transaction.
func (r *Scanner) holds(ctx context.Context, rep *Report, region, name, endpoint string, postedFrom, before int64, seen gidSets) error {
	which := fmt.Sprintf("before=%d", before)
	if postedFrom != openHolds {
		which += fmt.Sprintf("&posted_from=%d", postedFrom)
	}
	if postedFrom != openHolds && r.postedAreKnown(ctx, rep, name, endpoint, which, seen) {
		return nil
	}
	after := ""
	found := len(rep.Findings)
	for {
		rep.Pace(ctx)
		raw, status, err := r.Call(ctx, rep, http.MethodGet, fmt.Sprintf("%s"+protocol.Holds+"?%s&after=%s", endpoint, which, url.QueryEscape(after)), nil, nil)
		if status == http.StatusBadRequest || status == http.StatusNotFound {
			rep.NotRead("books of %s in %s: its holds cannot be asked for", name, region)
			return nil
		}
		if err != nil {
			return err
		}
		var page []findings.OpenHold
		if err := json.Unmarshal(raw, &page); err != nil {
			return err
		}
		if len(page) == 0 {
			if postedFrom == openHolds {
				r.looked.unknown[messages.Place{Region: region, Participant: name}] = idsOf(rep.Findings[found:])
			}
			return nil
		}
		after = page[len(page)-1].ID
		for i := range page {
			page[i].Posted = postedFrom != openHolds
		}
		if postedFrom != openHolds {
			if err := r.unreplicated(ctx, rep, messages.Place{Region: region, Participant: name}, page, seen); err != nil {
				return err
			}
		}
		page = slices.DeleteFunc(page, func(h findings.OpenHold) bool { return seen.has(h.Gid) })
		if err := r.unknownHolds(ctx, rep, region, name, postedFrom, page); err != nil {
			return err
		}
	}
}

// postedAreKnown is the cheap case of holds: the participant lists only the branches that it has posted, and a record names each.
// If that is not certain, the full listing decides, and reports any failure.
func (r *Scanner) postedAreKnown(ctx context.Context, rep *Report, name, endpoint, which string, seen gidSets) bool {
	var posted struct{ Gids, Branches []string }
	raw, _, err := r.Call(ctx, rep, http.MethodGet, endpoint+protocol.Holds+"?gids=true&branches=true&"+which, nil, nil)
	if err != nil || json.Unmarshal(raw, &posted) != nil || posted.Gids == nil {
		return false
	}
	if r.IsReplicated(name) {
		if len(posted.Branches) != len(posted.Gids) { // An older release lists only the gids.
			return false
		}
		postings := make([]messages.BranchKey, len(posted.Gids))
		for i, gid := range posted.Gids {
			postings[i] = messages.BranchKey{Gid: gid, Branch: posted.Branches[i]}
		}
		unnamed, err := r.unnamedPostings(ctx, rep, name, postings, seen)
		return err == nil && len(unnamed) == 0
	}
	for gids := range slices.Chunk(slices.DeleteFunc(posted.Gids, seen.has), messages.KnownMax) {
		known, err := r.Known(ctx, rep, gids, "")
		if err != nil || slices.ContainsFunc(gids, func(gid string) bool { return known[gid] == "" }) {
			return false
		}
	}
	return true
}

// idsOf are the holds that findings are of.
func idsOf(list []findings.Finding) map[string]bool {
	ids := map[string]bool{}
	for i := range list {
		var h findings.OpenHold
		if json.Unmarshal(list[i].Evidence, &h) == nil { // it was just made of one
			ids[h.ID] = true
		}
	}
	return ids
}

// driven says whether a transaction is under way or has ended.
func driven(what string) bool { return what == messages.KnownOpen || what == messages.KnownFinished }

// standing is known, but asks again for those of which too little is known, when a slot that moves has arrived.
func (r *Scanner) standing(ctx context.Context, rep *Report, gids []string, query string, enough func(what string) bool) (map[string]string, error) {
	known, err := r.Known(ctx, rep, gids, query)
	if err != nil {
		return nil, err
	}
	gids = slices.DeleteFunc(slices.Clone(gids), func(gid string) bool { return enough(known[gid]) })
	if len(gids) == 0 {
		return known, nil
	}
	wait := cmp.Or(r.Moving, 2*time.Second)
	if err := remote.Sleep(ctx, wait); err != nil {
		return nil, err
	}
	rep.waited += wait
	again, err := r.Known(ctx, rep, gids, query)
	for _, gid := range gids {
		known[gid] = again[gid]
	}
	return known, err
}

func (r *Scanner) unknownHolds(ctx context.Context, rep *Report, region, name string, postedFrom int64, page []findings.OpenHold) error {
	var gids []string
	if len(page) == 0 {
		return nil
	}
	for i := range page {
		if page[i].Gid != "" {
			gids = append(gids, page[i].Gid)
		}
	}
	query, enough := "", driven
	if postedFrom != openHolds { // what has ended is known for a time only
		query, enough = fmt.Sprintf("?since=%d", postedFrom), func(what string) bool { return what != "" }
	}
	known, err := r.standing(ctx, rep, gids, query, enough)
	if err != nil {
		return err
	}
	if postedFrom == openHolds {
		if err := r.undriven(ctx, rep, region, name, page, known); err != nil {
			return err
		}
		if err := r.leftOpen(ctx, rep, region, name, page, known); err != nil {
			return err
		}
	}
	for i := range page {
		h := &page[i]
		if known[h.Gid] != "" {
			continue
		}
		f := h.Finding(findings.PhantomHold, region, name)
		if f.Text = "no barrier row of its try: nobody has asked for it in the ordinary way"; h.Tried {
			f.Class, f.Text = findings.TxMissing, "and the barrier has its try: either the coordinator has lost the transaction, or both were forged"
		}
		how := "open since"
		if h.Posted {
			how = "posted at"
		}
		f.Text = fmt.Sprintf("hold %s %s, %s %d, is of a transaction that no region has ever heard of; %s", h.ID, h.Effect, how, h.Since, f.Text)
		guess(f)
		rep.Findings = append(rep.Findings, *f)
	}
	return nil
}
