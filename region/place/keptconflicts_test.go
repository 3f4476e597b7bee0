package place

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

func TestOnlyAnOpeningThatDiffersIsAConflict(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stores                func(request int, isExact bool) bool
		isFailure, isConflict bool
	}{
		"it differs":               {func(_ int, isExact bool) bool { return !isExact }, true, true},
		"the database fails":       {func(int, bool) bool { return false }, true, false},
		"the database failed once": {func(request int, _ bool) bool { return request > 1 }, false, false},
	} {
		page, requests := keptPage{1, []definition{{Account: "ann", Revision: 1}}}, 0
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var answer confirmation
			if requests++; c.stores(requests, r.URL.Query().Has("exact")) {
				answer.Delivered = page.Definitions
			}
			if err := json.NewEncoder(w).Encode(answer); err != nil {
				t.Error(err)
			}
		}))
		stored, err := json.Marshal(page)
		if err != nil {
			t.Fatal(err)
		}
		err = restorePage(t.Context(), protocol.Client{HTTP: server.Client(), Endpoint: server.URL}, stored)
		server.Close()
		if (err != nil) != c.isFailure || errors.Is(err, ErrDefinitionsNotTaken) != c.isConflict {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
