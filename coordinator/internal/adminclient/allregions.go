package adminclient

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

// CheckSearched fails if a coordinator of an older release has ignored the search in filter.
func CheckSearched(filter url.Values, page *admin.List) error {
	if filter.Get("search")+filter.Get("label")+filter.Get("account") != "" && !page.Searched {
		return errors.New("the coordinator's release cannot search by label, account or text; upgrade it")
	}
	return nil
}

// regionsCursor is the position in a list of all regions.
type regionsCursor struct {
	// Next has the cursor of each region that has more pages.
	Next map[string]string
	// Listed names the regions that answered for the first page.
	Listed []string
}

// ListRegions merges one page from each region. list returns a region's page of GET /v1/transactions.
//
// A finished transaction is in every region's journal, at different positions. To appear on only one page, it is taken from
// its slot's owner, or from the first region that answered if the owner did not.
func ListRegions(regions []string, filter url.Values, list func(region string, filter url.Values) (*admin.List, error)) (*admin.List, error) {
	at, err := parseRegionsCursor(filter.Get("cursor"), regions)
	if err != nil {
		return nil, err
	}
	first := len(at.Listed) == 0
	regions = slices.Sorted(maps.Keys(at.Next))
	pages, failures := make([]*admin.List, len(regions)), make([]error, len(regions))
	var asking sync.WaitGroup
	for i, region := range regions {
		own := maps.Clone(filter)
		own.Set("cursor", at.Next[region])
		asking.Go(func() { pages[i], failures[i] = list(region, own) })
	}
	asking.Wait()

	out := &admin.List{}
	answered := map[string]*admin.List{}
	clear(at.Next)
	for i, region := range regions {
		if failures[i] != nil {
			out.Warnings = append(out.Warnings, fmt.Sprintf("region %s was not listed, so its open and unreplicated transactions are missing: %v", region, failures[i]))
			continue
		}
		answered[region] = pages[i]
		out.Searched = pages[i].Searched
		if pages[i].NextCursor != "" {
			at.Next[region] = pages[i].NextCursor
		}
	}
	if err := cmp.Or(failures...); err != nil && (!first || len(answered) == 0) {
		return nil, err
	}
	if first {
		at.Listed = slices.Sorted(maps.Keys(answered))
	}
	out.Transactions = at.merge(answered, first && len(at.Next) == 0)
	if len(at.Next) > 0 {
		raw, err := json.Marshal(at)
		if err != nil {
			return nil, fmt.Errorf("encode the cursor: %w", err)
		}
		out.NextCursor = base64.RawURLEncoding.EncodeToString(raw)
	}
	return out, nil
}

// merge sorts open transactions first, then the newest. On the only page, it also keeps those that their owner lacks.
func (c regionsCursor) merge(pages map[string]*admin.List, onlyPage bool) []admin.Transaction {
	byGid := map[string]admin.Transaction{}
	for region, page := range pages {
		for _, tx := range page.Transactions {
			_, have := byGid[tx.Gid]
			standsIn := region == c.Listed[0] && !slices.Contains(c.Listed, tx.Region)
			if tx.Region == region || !have && (onlyPage || standsIn || tx.Region == "" || tx.FinishedAt == 0) {
				byGid[tx.Gid] = tx
			}
		}
	}
	merged := slices.AppendSeq([]admin.Transaction{}, maps.Values(byGid))
	slices.SortFunc(merged, func(a, b admin.Transaction) int {
		return cmp.Or(cmp.Compare(min(a.FinishedAt, 1), min(b.FinishedAt, 1)), cmp.Compare(b.BegunAt, a.BegunAt), cmp.Compare(a.Gid, b.Gid))
	})
	return merged
}

func parseRegionsCursor(cursor string, regions []string) (regionsCursor, error) {
	at := regionsCursor{Next: map[string]string{}}
	if cursor == "" {
		for _, region := range regions {
			at.Next[region] = ""
		}
		return at, nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	valid := err == nil && json.Unmarshal(raw, &at) == nil && len(at.Next) > 0 && len(at.Listed) > 0
	for region := range at.Next {
		valid = valid && slices.Contains(regions, region)
	}
	if !valid {
		return at, &admin.Error{Code: "invalid", Text: "cursor: it is not from a list of all regions", Next: "lockstep tx list"}
	}
	return at, nil
}
