package balance

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"testing"
)

func TestReportsListAccountsInPagesWithCompleteTotals(t *testing.T) {
	f := newFixture(t)
	read := func(query string) (page struct {
		Balances map[string]int64
		Next     string
	}) {
		must(t, json.Unmarshal([]byte(f.want("GET /balances?"+query, "", 200, "")), &page))
		return page
	}
	joined := map[string]int64{}
	after := ""
	for range 4 {
		page := read("limit=1&after=" + url.QueryEscape(after))
		if len(page.Balances) != 3 {
			t.Fatalf("a page of one account has %v", page.Balances)
		}
		maps.Copy(joined, page.Balances)
		after = page.Next
	}
	if whole := read(""); after != "" || !maps.Equal(joined, whole.Balances) {
		t.Errorf("the pages have %v and continue after %q, want %v", joined, after, whole.Balances)
	}

	r, err := f.service.state(t.Context(), url.Values{"limit": {"2"}})
	must(t, err)
	if len(r.Buyer.Accounts) != 1 || r.Buyer.Balance != 2000 || r.Next != "buyer:ann" {
		t.Errorf("the first page of the state: %+v", r)
	}
	f.want("GET /state?limit=2", "", 200, `"next":"buyer:ann"`)
	f.want("GET /balances?limit=0", "", 400, "limit")
}

func TestAStreamedReportEqualsTheWholeOne(t *testing.T) {
	f := newFixture(t)
	first, err := f.service.state(t.Context(), url.Values{"limit": {"1"}})
	must(t, err)
	for path, stream := range map[string]streamFunc{"/state": f.service.streamState(t.Context(), first), "/balances": f.service.streamBalances(t.Context())} {
		w := httptest.NewRecorder()
		f.service.streaming(func(*http.Request) (any, error) { return stream, nil }).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		var got, want any
		must(t, json.Unmarshal(w.Body.Bytes(), &got))
		must(t, json.Unmarshal([]byte(f.want("GET "+path, "", 200, "")), &want))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s is streamed as %v, want %v", path, got, want)
		}
	}
}
