package balance

import (
	"net/url"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

const (
	// maxReportedAccounts is the largest page of GET /state and GET /balances.
	maxReportedAccounts = 50_000
	// maxFaultyAccounts bounds the accounts whose faults a report describes.
	maxFaultyAccounts = 5000
)

// reportPage selects the accounts that a report lists, ordered by kind and owner. The accounts may arrive in any order.
type reportPage struct {
	after string
	items *firstn.Set[func()]
}

func newReportPage(query url.Values) (*reportPage, error) {
	limit := maxReportedAccounts
	if query.Has("limit") {
		var err error
		if limit, err = strconv.Atoi(query.Get("limit")); err != nil || limit < 1 || limit > maxReportedAccounts {
			return nil, core.InvalidProblem("limit", "it must be between 1 and %d", maxReportedAccounts)
		}
	}
	page := pageOf(limit)
	page.after = query.Get("after")
	return page, nil
}

func pageOf(limit int) *reportPage { return &reportPage{items: firstn.New[func()](limit)} }

// offer registers the function that adds an account to the report. A nil page lists nothing.
func (p *reportPage) offer(kind, owner string, list func()) {
	if key := kind + ":" + owner; p != nil && key > p.after {
		p.items.Add(key, list)
	}
}

// fill lists the page's accounts. It returns the next page's value of after, or "" on the last page.
func (p *reportPage) fill() (next string) {
	for key, list := range p.items.All() {
		list()
		next = key
	}
	if p.items.Omitted() == 0 {
		return ""
	}
	return next
}
