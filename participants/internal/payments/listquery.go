package payments

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/filters"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
)

// This file parses the parameters that the lists share.

const defaultPage, maxPage = 100, 1000

// checkList refuses a parameter other than the filters and those of paging. It also refuses an empty filter, which would match everything.
func checkList(r *http.Request, names ...string) (limit int, err error) {
	if err := jsonapi.CheckQuery(r, append(slices.Clip(names), "limit", "after")...); err != nil {
		return 0, err
	}
	query := r.URL.Query()
	for _, name := range names {
		if err := problem.CheckText(name, query.Get(name), 1, 128); err != nil && query.Has(name) {
			return 0, err
		}
	}
	if !query.Has("limit") {
		return defaultPage, nil
	}
	if limit, err = strconv.Atoi(query.Get("limit")); err != nil || limit < 1 || limit > maxPage {
		return 0, problem.Invalid("limit", "it must be 1 to %d", maxPage)
	}
	return limit, nil
}

// checkOneOf accepts a missing parameter.
func checkOneOf(r *http.Request, name string, allowed []string) error {
	if value := r.URL.Query().Get(name); value != "" && !slices.Contains(allowed, value) {
		return problem.Invalid(name, "it must be one of: %s", strings.Join(allowed, ", "))
	}
	return nil
}

// rangeOf reads from, to and after. A day in to is included, and a time is not.
func (s *Service) rangeOf(r *http.Request) (in listing.Range, err error) {
	after, err := filters.Unbind(r.URL.Query())
	if err == nil {
		in.Below, err = listing.ParseCursor(after)
	}
	if err != nil {
		return in, problem.Invalid("after", "%v", err)
	}
	from, fromErr := s.timeOf(r, "from", 0)
	to, toErr := s.timeOf(r, "to", 1)
	if err := cmp.Or(fromErr, toErr); err != nil {
		return in, err
	}
	if from != nil && to != nil && to.Before(*from) {
		return in, problem.Invalid("to", "it is before from")
	}
	roundedUp := func(t *time.Time) int64 { return t.Add(time.Millisecond - 1).UnixMilli() }
	if from != nil {
		in.FromMS = max(1, roundedUp(from)) // An item without a time is in no such range.
	}
	if to != nil && roundedUp(to) <= in.Below.AtMS {
		in.Below = listing.Position{AtMS: roundedUp(to)}
	}
	return in, nil
}

// cursorAfter returns the cursor that continues the request's list after an item. Older releases refuse a cursor that is bound
// to its filters, so it stays plain while one of them may get the next request.
func (s *Service) cursorAfter(r *http.Request, last listing.Item) string {
	plain := last.Position().Cursor()
	ctx, cancel := context.WithTimeout(r.Context(), time.Second)
	defer cancel()
	upgraded, err := s.isAudited(ctx)
	if err != nil { // A list must work with only this region's database.
		s.Log.Warn("a cursor is not bound to its filters, because the data format is unknown", "err", err)
	}
	if !upgraded {
		return plain
	}
	return filters.Bind(plain, r.URL.Query())
}

// timeOf returns nil for a missing parameter. For a business day, it returns the midnight that is days after its start.
func (s *Service) timeOf(r *http.Request, name string, days int) (*time.Time, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return nil, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return &t, nil
	}
	c, err := s.Settings.Current(r.Context())
	if err != nil {
		return nil, err
	}
	day, err := time.ParseInLocation(time.DateOnly, text, c.Location())
	if err != nil {
		return nil, problem.Invalid(name, "it must be a business day such as 2026-11-20, or a time such as 2026-11-20T08:00:00Z; write an offset's + as %%2B")
	}
	day = day.AddDate(0, 0, days)
	return &day, nil
}
