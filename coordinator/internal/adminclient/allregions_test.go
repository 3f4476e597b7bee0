package adminclient

import (
	"errors"
	"fmt"
	"net/url"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

func TestAListOfAllRegionsHasEachTransactionOnce(t *testing.T) {
	a, b := admin.Transaction{Gid: "a", Region: "east", FinishedAt: 1}, admin.Transaction{Gid: "b", Region: "west", FinishedAt: 1}
	journals := map[string][]admin.Transaction{"east": {a, b}, "west": {{Gid: "open", Region: "west"}, b, a}}
	for down, want := range map[string]string{"": "[open a b] 0", "east": "[open b a] 1", "west": "[a b] 1"} {
		list := func(region string, filter url.Values) (*admin.List, error) {
			if region == down {
				return nil, errors.New("down")
			}
			rest := journals[region][len(filter.Get("cursor")):]
			page := &admin.List{Transactions: rest[:1]}
			if len(rest) > 1 {
				page.NextCursor = filter.Get("cursor") + "x"
			}
			return page, nil
		}
		var gids, warnings []string
		for cursor, more := "", true; more; more = cursor != "" {
			page, err := ListRegions([]string{"east", "west"}, url.Values{"cursor": {cursor}}, list)
			if err != nil {
				t.Fatal(err)
			}
			for _, tx := range page.Transactions {
				gids = append(gids, tx.Gid)
			}
			warnings = append(warnings, page.Warnings...)
			cursor = page.NextCursor
		}
		if got := fmt.Sprint(gids, len(warnings)); got != want {
			t.Errorf("with %q down: got %s, want %s", down, got, want)
		}
	}
	if CheckSearched(url.Values{"account": {"alice"}}, &admin.List{}) == nil {
		t.Error("an older release's unfiltered page passes as a search result")
	}
}
