package reconcile

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// TestOnlySoundEntriesAreARepair: where entries and transfers disagree too, the finding is for a person, with both sides in
// its evidence; and so it is where the participant does not say whether both were altered together.
func TestOnlySoundEntriesAreARepair(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/lockstep/unposted":
			_, _ = io.WriteString(w, "[]")
		case "/lockstep/cleaned":
			_, _ = io.WriteString(w, "false")
		case "/lockstep/check":
			_, _ = io.WriteString(w, `[{"account":"ann","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8],"altered":[]},
				{"account":"bob","currency":"CNY","have":[0,5,0,9],"fold":[0,6,0,9],"transfers":[0,5,0,9],"entries_differ":["g1:01","g7:01"],"altered":[]},
				{"account":"eve","currency":"CNY","have":[0,6,0,9],"fold":[0,6,0,9],"transfers":[0,5,0,9],"entries_differ":["g1:01"],"altered":[]},
				{"account":"old","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8]}]`)
		}
	}))
	defer srv.Close()
	p := drifttest.NewPair(t, 0, 0)
	r := newScanner(p)
	r.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Endpoints: map[string]string{"east": srv.URL}, Can: &registry.Capabilities{Apply: true}}})
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil || rep.Books != 1 || len(rep.Findings) != 4 {
		t.Fatalf("%+v, %v", rep, err)
	}
	for i, f := range rep.Findings {
		if f.Class != AmountAltered || (f.Repair != "") != (i == 0) || strings.Contains(string(f.Evidence), "entries_differ") != (i == 1 || i == 2) ||
			!strings.Contains(string(f.Evidence), `"transfers":[0,5,0,`) {
			t.Errorf("%+v, evidence %s", f, f.Evidence)
		}
		if says := []string{"", "g1:01", "g1:01", "newer version"}[i]; !strings.Contains(f.Text, says) {
			t.Errorf("%s does not say %q", f.Text, says)
		}
	}
}

// TestAPayloadThatIsRefusedIsToldOf: a question that is refused is asked in halves, and only what is refused by itself is not compared.
func TestAPayloadThatIsRefusedIsToldOf(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var ask []struct{ Payload []byte }
		if err := json.NewDecoder(r.Body).Decode(&ask); err != nil || len(ask) > 3 || slices.ContainsFunc(ask, func(a struct{ Payload []byte }) bool { return string(a.Payload) == "p5" }) {
			http.Error(w, "too much", http.StatusBadRequest)
			return
		}
		out := make([]messages.Effects, len(ask))
		for i := range out {
			out[i] = messages.Effects{Known: true, Legs: []protocol.Effect{{Account: string(ask[i].Payload)}}}
		}
		_ = json.NewEncoder(w).Encode(out)
	}))
	defer srv.Close()
	var part []asked
	for i := range 11 {
		part = append(part, asked{tx: &Finished{Gid: "g"}, b: &FinishedBranch{ID: strconv.Itoa(i), Payload: fmt.Appendf(nil, "p%d", i)}})
	}
	rep := &ScanReport{}
	got, err := (&Scanner{}).effects(t.Context(), rep, srv.URL, part)
	if err != nil || len(got) != len(part) || len(rep.Unread) != 1 || !strings.Contains(rep.Unread[0], "branch 5 of g") {
		t.Fatalf("%+v, %v, not read: %q", got, err, rep.Unread)
	}
	for i := range got {
		if got[i].Known != (i != 5) || i != 5 && got[i].Legs[0].Account != fmt.Sprintf("p%d", i) {
			t.Errorf("%d: %+v", i, got[i])
		}
	}
}
