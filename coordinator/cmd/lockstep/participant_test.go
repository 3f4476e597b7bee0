package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// TestWhatIsSaidOfAParticipant: registered in parts, asked again, unable to do any more what it could, gone.
func TestWhatIsSaidOfAParticipant(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	var old, upgraded atomic.Bool
	part := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(rw, `{"fenced":true,"batch":true,"apply":%t,"movable":true,"tries":%t}`, !old.Load(), upgraded.Load())
	}))
	defer part.Close()
	here := " --context " + w.file
	says := func(want string, exit int, args ...string) {
		t.Helper()
		if out, code := w.command(append([]string{"participant"}, args...)...); code != exit || !strings.Contains(out, want) {
			t.Errorf("%v: %d, want %d and %q in\n%s", args, code, exit, want, out)
		}
	}
	says("no participant \"bank\"\nnext: lockstep participant list"+here, exitFailure, "probe", "bank")
	says("NO ENDPOINT in region west: branches for accounts homed there will wait\nnext: lockstep participant set bank --endpoint west=URL"+here, exitOK, "set", "bank", "--endpoint", "east="+part.URL)
	if out, code := w.command("region", "preflight", "--from", "east", "--to", "west"); code != exitFailure || !strings.Contains(out, "FAIL participant bank: fenced, batch, apply, movable") || !strings.Contains(out, "it has no endpoint in region west: lockstep participant set bank --endpoint west=URL") {
		t.Error(code, out)
	}
	if out := w.must("participant", "set", "bank", "--endpoint", "west="+part.URL); strings.Contains(out, "next:") {
		t.Error(out)
	}
	upgraded.Store(true)
	if out, _ := w.command("region", "preflight", "--from", "east", "--to", "west"); !strings.Contains(out, "ok   participant bank: ") {
		t.Error("a new capability stops the handover:", out)
	}
	w.must("participant", "probe", "bank")
	upgraded.Store(false)
	if out, code := w.command("region", "preflight", "--from", "east", "--to", "west"); code != exitFailure || !strings.Contains(out, "but it has lost a capability: lockstep participant probe bank"+here) {
		t.Error(code, out)
	}
	old.Store(true)
	says("bank could keep copies (apply), and now reports that it cannot\nnext: lockstep participant set bank --force"+here, exitFailure, "probe", "bank")
	says("bank  east="+part.URL+" west="+part.URL+"  fenced, batch, apply, movable", exitOK, "list")
	says("NO COPIES (no apply)", exitOK, "set", "bank", "--force")
	moved := httptest.NewServer(part.Config.Handler)
	defer moved.Close()
	w.must("participant", "set", "bank", "--endpoint", "east="+moved.URL, "--endpoint", "west="+moved.URL)
	says(`"former":["`+part.URL+`"]`, exitOK, "list", "--output", "json")
	says("previously belonged to bank, and branches that still use it would go to shop\nnext: lockstep participant set shop --endpoint east=URL", exitFailure, "set", "shop", "--endpoint", "east="+part.URL)
	says("branches that use its URLs ("+strings.Join(slices.Sorted(slices.Values([]string{moved.URL, part.URL})), ", ")+") still run", exitOK, "rm", "bank")
	says("no participant \"bank\"", exitFailure, "rm", "bank")
}
