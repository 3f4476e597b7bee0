package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestCheckResetsItsFencesAndNoOthers(t *testing.T) {
	p := newPlace(t, "east")
	p.must("POST", "/accounts", map[string]any{"id": "ann", "balance": 100000})
	server := httptest.NewServer(p.http)
	defer server.Close()
	send := func(method, path, body string) *httptest.ResponseRecorder {
		response := httptest.NewRecorder()
		p.http.ServeHTTP(response, httptest.NewRequest(method, path, strings.NewReader(body)))
		return response
	}
	check := func(flags string, code int, says string, fenced int) {
		t.Helper()
		var out bytes.Buffer
		if got := run(t.Context(), strings.Fields("check --region-url "+server.URL+" "+flags), &out, &out); got != code || !strings.Contains(out.String(), says) {
			t.Fatalf("exit %d, want %d and %q:\n%s", got, code, says, &out)
		}
		var homes []barrier.Home
		if err := json.Unmarshal(send("GET", "/lockstep/state", "").Body.Bytes(), &homes); err != nil {
			t.Fatal(err)
		}
		if left := slices.DeleteFunc(homes, func(h barrier.Home) bool { return h.Here && h.Epoch <= 2 }); len(left) != fenced {
			t.Fatalf("fenced slots: %v, want %d", left, fenced)
		}
	}
	suite := "--url " + server.URL + `/wallet/pay --payload {"account":"ann","amount":1}`
	p.must("POST", "/lockstep/fence", []barrier.SlotEpoch{{Slot: 7, Epoch: 302}})
	check(suite, exitNotChecked, "were fenced before this check", 1)
	check("--reset-fences", 0, "slots reset: 1", 0)

	p.must("POST", "/lockstep/fence", []barrier.SlotEpoch{{Slot: 7, Epoch: 202}, {Slot: 8, Epoch: 101}})
	check("--reset-fences", 1, "a deployment uses this participant", 2)

	var half []barrier.SlotEpoch
	for n := range barrier.SlotCount / 2 {
		half = append(half, barrier.SlotEpoch{Slot: n, Epoch: 202})
	}
	p.must("POST", "/lockstep/fence", half)
	if got := send("POST", "/lockstep/repair", `{"do":"reset","slots":[7]}`); got.Code != http.StatusConflict {
		t.Errorf("reset in a deployment: %d %s", got.Code, got.Body)
	}
	check(suite, 2, "a deployment uses this participant", len(half))
}
