package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds decided transactions that nobody drives and that no open hold tells of: what is left of them is a message, or a branch at a
// participant whose books cannot be asked. The journal of the slot's owner has the decision, and no store the record (D14, D15).

// decidedQuestion asks for the transactions of slots that were decided before a time (unix ms), have not ended, and are not driven.
type decidedQuestion struct {
	Slots  []int `json:"slots"`
	Before int64 `json:"before"`
}

const (
	// slotsAtOnce bounds the slots of one question: where a subscriber is gone for long, each may have thousands of transactions open.
	slotsAtOnce = 64
	// eachMax is of how many transactions of a slot the records are read one by one: the slot is read whole where there are more.
	eachMax = 20
)

// forgotten answers it as far as this region knows.
func (s *Served) forgotten(ctx context.Context, q decidedQuestion) (out []string, err error) {
	gids, err := s.Journal.DecidedBefore(ctx, q.Slots, q.Before)
	if err != nil {
		return nil, err
	}
	by, few := map[int][]string{}, []string(nil)
	for _, gid := range gids {
		n := slot.Of(string(gid))
		by[n] = append(by[n], string(gid))
	}
	for n, ask := range by {
		if len(ask) <= eachMax || s.LiveIn == nil {
			few = append(few, ask...)
			continue
		}
		live := map[string]bool{}
		if err := s.LiveIn(ctx, n, func(gid string) { live[gid] = true }); err != nil {
			return nil, err
		}
		// What has ended meanwhile is left out by who asks: it asks again for each.
		out = append(out, slices.DeleteFunc(ask, func(gid string) bool { return live[gid] })...)
	}
	for ask := range slices.Chunk(few, knownMax) {
		known, err := s.known(ctx, ask)
		if err != nil {
			return nil, err
		}
		out = append(out, slices.DeleteFunc(ask, func(gid string) bool { class, _ := notDriven(known[gid]); return class == "" })...)
	}
	return out, nil
}

func (s *Served) mountForgotten(mux *http.ServeMux) {
	mux.HandleFunc("POST /v1/drift/forgotten", func(w http.ResponseWriter, r *http.Request) {
		var q decidedQuestion
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&q); err != nil || len(q.Slots) > slot.Count {
			http.Error(w, fmt.Sprintf("body: %d slots (%v)", len(q.Slots), err), http.StatusBadRequest)
			return
		}
		out, err := s.forgotten(r.Context(), q)
		answer(w, out, err)
	})
}

// undriven is the evidence of a transaction that nobody drives.
type undriven struct {
	Undriven string `json:"undriven"` // how it was decided: commit or abort
}

// ofUndriven says whether a finding is of such a transaction.
func (f *Finding) ofUndriven() bool {
	var u undriven
	return json.Unmarshal(f.Evidence, &u) == nil && u.Undriven != ""
}

// forgotten asks each region for what nobody drives in its slots.
func (r *Reconciler) forgotten(ctx context.Context, rep *Report) {
	r.perRegion(rep, func(r *Reconciler, rep *Report, region string) {
		if err := r.forgottenIn(ctx, rep, region); err != nil {
			rep.skip("decided transactions of %s: %v", region, err)
		}
	})
}

// undrivenIn asks a region for what nobody drives in its slots, a few of them at a time.
func (r *Reconciler) undrivenIn(ctx context.Context, rep *Report, region string) (all []string, err error) {
	var slots []int
	for n := range r.Owners {
		if r.Owners[n].Region == region {
			slots = append(slots, n)
		}
	}
	for part := range slices.Chunk(slots, slotsAtOnce) {
		body, err := json.Marshal(decidedQuestion{Slots: part, Before: rep.horizon})
		if err != nil {
			return nil, err
		}
		raw, err := r.Ask.Post(ctx, region, "/v1/drift/forgotten", body)
		rep.Bytes += len(raw) + len(body)
		var gids []string
		if err == nil {
			err = json.Unmarshal(raw, &gids)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, gids...)
	}
	return all, nil
}

// forgottenIn leaves out what a hold was found of: that finding drives it on.
func (r *Reconciler) forgottenIn(ctx context.Context, rep *Report, region string) error {
	gids, err := r.undrivenIn(ctx, rep, region)
	if err != nil {
		return err
	}
	held := map[string]bool{}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.ofHold() {
			held[f.Gid] = true
		}
	}
	gids = slices.DeleteFunc(gids, func(gid string) bool { return held[gid] })
	for part := range slices.Chunk(gids, knownMax) {
		known, err := r.standing(ctx, rep, part, "", driven)
		if err != nil {
			return err
		}
		for _, gid := range part {
			if class, why := notDriven(known[gid]); class != "" {
				if err := r.forgot(ctx, rep, region, gid, class, why); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *Reconciler) forgot(ctx context.Context, rep *Report, region, gid string, class Class, why string) error {
	var row RowAnswer
	if err := r.get(ctx, rep, region, "/v1/drift/row?gid="+escape(gid), &row); err != nil {
		return fmt.Errorf("the decision of %q: %w", gid, err)
	}
	if row.Row == nil || row.Row.Finish.Seq > 0 {
		return nil // it has ended meanwhile
	}
	decided := word(row.Row.Phase.Commit())
	f := Finding{Class: class, Region: region, Gid: gid, Slot: row.Row.Slot,
		Text: fmt.Sprintf("transaction %s was decided (%s) at %d, has not ended, and nobody drives it: %s", gid, decided, row.Row.DecidedAt, why)}
	f.differs(rowdiff.Of("record in etcd", why, "one that continues the "+decided))
	repair := ""
	if row.Sound {
		repair = putBack
	}
	f.proposes(repair, undriven{decided})
	rep.Findings = append(rep.Findings, f)
	return nil
}
