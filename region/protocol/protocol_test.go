package protocol

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSibling(t *testing.T) {
	for _, c := range []struct{ address, from, to, want string }{
		{"http://w/pay/confirm", OpConfirm, OpApply, "http://w/pay/apply"},
		{"/pay/confirm?next=/confirm", OpConfirm, OpTry, "/pay/try?next=/confirm"},
		{"/pay/apply?a=1", OpApply, OpHold, "/pay/hold?a=1"},
		{"w:9/wallet.Pay/Confirm", OpConfirm, OpTry, "w:9/wallet.Pay/Try"},
		{"w:9/wallet.Pay/Confirm", OpConfirm, OpApply, ""},
		{"http://w/pay/reconfirm", OpConfirm, OpApply, ""},
		{"http://w/pay?next=/confirm", OpConfirm, OpApply, ""},
		{"", OpConfirm, OpTry, ""},
	} {
		if got := Sibling(c.address, c.from, c.to); got != c.want {
			t.Errorf("Sibling(%q, %s, %s) = %q, want %q", c.address, c.from, c.to, got, c.want)
		}
	}
}

func serve(t *testing.T, handler http.HandlerFunc) Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return Client{HTTP: server.Client(), Endpoint: server.URL + "/"}
}

func answering(t *testing.T, status int, body string) Client {
	return serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) })
}

func TestInspectSplitsLongRequests(t *testing.T) {
	client := serve(t, func(w http.ResponseWriter, r *http.Request) {
		var keys []BranchKey
		if err := json.NewDecoder(r.Body).Decode(&keys); err != nil || len(keys) > inspectAtOnce || r.URL.Path != Inspect {
			t.Errorf("%s with %d keys: %v", r.URL, len(keys), err)
		}
		if err := json.NewEncoder(w).Encode(keys); err != nil {
			t.Error(err)
		}
	})
	keys := make([]BranchKey, inspectAtOnce+1)
	for i := range keys {
		keys[i] = BranchKey{"g", fmt.Sprint(i)}
	}
	if found, err := client.Inspect(t.Context(), keys); err != nil || len(found) != len(keys) {
		t.Fatalf("got %d results: %v", len(found), err)
	}
}

func TestInspectRejectsAnswersAboutOtherBranches(t *testing.T) {
	for _, answer := range []string{`[]`, `[{"gid":"g","branch":"2"}]`, `{}`} {
		if _, err := answering(t, http.StatusOK, answer).Inspect(t.Context(), []BranchKey{{"g", "1"}}); err == nil {
			t.Errorf("accepted %s", answer)
		}
	}
}

func TestPosted(t *testing.T) {
	for answer, want := range map[string]bool{
		`{"ops":{"confirm":"confirm"}}`:                            true,
		`{"ops":{},"books":{"state":"posted"}}`:                    true,
		`{"ops":{"action":"action"}}`:                              true,
		`{"ops":{"confirm":"confirm"},"books":{"state":""}}`:       false,
		`{"ops":{"confirm":"confirm"},"books":["another","form"]}`: false,
		`{"ops":{"action":"action","compensate":"compensate"}}`:    false,
		`{"ops":{"try":"try"},"books":{"state":"pending"}}`:        false,
		`{"ops":{},"forgotten":true}`:                              false,
	} {
		var in Inspected
		if err := json.Unmarshal([]byte(answer), &in); err != nil || in.Posted() != want {
			t.Errorf("%s: Posted() = %v, error %v", answer, in.Posted(), err)
		}
	}
}

func TestErrors(t *testing.T) {
	client := answering(t, http.StatusForbidden, "no\x1bentry")
	client.Endpoint = strings.Replace(client.Endpoint, "//", "//user:secret@", 1)
	_, err := client.Do(t.Context(), http.MethodGet, Probe, nil)
	if !HasStatus(err, http.StatusForbidden) || !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("got %v", err)
	}
	if text := err.Error(); strings.Contains(text, "secret") || !strings.HasSuffix(text, Probe+": 403 Forbidden: no entry") {
		t.Errorf("got %q", text)
	}
	client = answering(t, http.StatusOK, "12345")
	client.MaxBytes = 4
	if _, err := client.Do(t.Context(), http.MethodGet, Probe, nil); err == nil {
		t.Error("a truncated answer was accepted")
	}
}
