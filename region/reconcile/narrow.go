package reconcile

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
)

// This file asks the journals cheap questions that narrow the times to compare. The answers judge nothing.
// An older release cannot answer them, so no failure is reported here. The comparison reports a region that is down.

func (s *Served) mountNarrowing(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/drift/checksums", func(w http.ResponseWriter, r *http.Request) {
		from, to, err := window(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var sums map[int64]int64
		if err = s.has(r.Context(), from); err == nil {
			sums, err = s.Journal.Checksums(r.Context(), from, to)
		}
		answer(w, sums, err)
	})
	mux.HandleFunc("GET /v1/drift/reach", func(w http.ResponseWriter, r *http.Request) {
		from, to, err := window(r)
		transactions, countErr := strconv.Atoi(r.URL.Query().Get("transactions"))
		if errors.Join(err, countErr) != nil || transactions < 1 {
			http.Error(w, "from and to must be Unix times in milliseconds, and transactions must be a positive number", http.StatusBadRequest)
			return
		}
		from, err = s.Journal.Reach(r.Context(), from, to, transactions)
		answer(w, from, err)
	})
}

// reach returns the time at which the newest transactions of a span begin, in the journal that has most. It reports whether any region has answered.
func (r *Reconciler) reach(ctx context.Context, within Span, transactions int) (from int64, answered bool) {
	from = within.From
	for _, region := range r.Regions {
		var at int64
		if r.get(ctx, &Report{}, region, fmt.Sprintf("/v1/drift/reach?from=%d&to=%d&transactions=%d", from, within.To, transactions), &at) == nil {
			from = max(from, at)
			answered = true
		}
	}
	return from, answered
}

// journalChecksums returns a region's checksums by Unix second, or nil if it gives none.
func (r *Reconciler) journalChecksums(ctx context.Context, rep *Report, region string, within Span) (sums map[int64]int64) {
	if r.get(ctx, rep, region, fmt.Sprintf("/v1/drift/checksums?from=%d&to=%d", within.From, within.To), &sums) != nil {
		return nil
	}
	return sums
}

// differingSeconds returns the parts of a span in which the regions' checksums differ. That is all of it if a region gave none.
func differingSeconds(byRegion []map[int64]int64, within Span) (differing []Span) {
	const nearMillis = 2000 // One request for both is cheaper.
	for _, sums := range byRegion {
		if sums == nil {
			return []Span{within}
		}
		for second, sum := range sums {
			for _, other := range byRegion {
				if other[second] != sum {
					differing = append(differing, Span{max(second*1000, within.From), min((second+1)*1000, within.To)})
				}
			}
		}
	}
	return joined(differing, nearMillis)
}
