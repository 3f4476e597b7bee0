package main

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
)

// page returns the next page that has transactions, or the last one.
func (c *txListCmd) page(e *env, filter url.Values) (*admin.List, error) {
	list := func(region string, filter url.Values) (*admin.List, error) {
		page := &admin.List{}
		if err := c.in(region).get(e, "/v1/transactions", filter, page); err != nil {
			return nil, err
		}
		return page, adminclient.CheckSearched(filter, page)
	}
	var warnings []string
	for filter = maps.Clone(filter); ; {
		var page *admin.List
		var err error
		if c.file != nil && c.Region == "" {
			page, err = adminclient.ListRegions(c.file.Names(), filter, list)
		} else {
			page, err = list(c.Region, filter)
		}
		if err != nil {
			return nil, err
		}
		for _, warning := range page.Warnings {
			if _, err := fmt.Fprintln(e.err, "warning:", shown(strings.ReplaceAll(warning, "\n", ": "))); err != nil {
				return nil, err
			}
		}
		warnings = append(warnings, page.Warnings...)
		if len(page.Transactions) > 0 || page.NextCursor == "" {
			page.Warnings = warnings
			return page, nil
		}
		filter.Set("cursor", page.NextCursor)
	}
}

func labelTexts(t *admin.Transaction) (labels []string) {
	for _, name := range slices.Sorted(maps.Keys(t.Labels)) {
		labels = append(labels, name+"="+t.Labels[name])
	}
	return labels
}

func accountText(a admin.Account) string {
	return strings.TrimSpace(a.ID + " " + a.Amount + " " + a.Currency)
}

// details is the last column of a list. It leaves out accounts without an amount if others have one.
func details(t *admin.Transaction) string {
	var parts []string
	if t.Region != "" {
		parts = append(parts, "in "+t.Region)
	}
	if t.SetAside {
		parts = append(parts, "a message is set aside")
	}
	if t.Fails > 0 && t.NextAt > 0 {
		parts = append(parts, "next retry "+stamp(t.NextAt))
	}
	parts = append(parts, labelTexts(t)...)
	amounts := slices.ContainsFunc(t.Accounts, func(a admin.Account) bool { return a.Amount != "" })
	for _, account := range t.Accounts {
		if account.Amount != "" || !amounts {
			parts = append(parts, accountText(account))
		}
	}
	return cut(strings.Join(parts, ", "), 300)
}
