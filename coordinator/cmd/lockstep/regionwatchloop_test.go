package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func watchingEast(more ...string) []string {
	return append([]string{"region", "watch", "--from", "east", "--to", "west", "--dead-for", "300ms", "--every", "50ms"}, more...)
}

func TestAContinuousWatchOutlastsEveryObstacle(t *testing.T) {
	t.Parallel()
	w, fenced := leftOf(t, 3), filepath.Join(t.TempDir(), "fenced")
	w.admin["east"].HandleFunc("GET /v1/region/status", func(rw http.ResponseWriter, _ *http.Request) {
		if _, err := os.Stat(fenced); err == nil {
			http.Error(rw, "off", http.StatusBadGateway)
		} else if _, err := fmt.Fprint(rw, `{"failing":{"journal":"refused","kafka":"refused"}}`); err != nil {
			t.Error(err)
		}
	})
	if out, code := w.command(watchingEast("--once")...); code != exitOK {
		t.Error(code, out)
	}
	if out, code := w.command(watchingEast("--once", "--continuous")...); code != exitFailure || !strings.Contains(out, "its journal is down") {
		t.Error(code, out)
	}

	w.status("west", `{"failing":{"etcd":"refused"}}`)
	w.busy.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out := &cues{steps: []cue{
		{"west cannot commit either", func() { w.status("west", calm) }},
		{"may still spend", func() {}},
		{"the store is busy", func() { w.busy.Store(false) }},
		{"owns no slots", cancel},
	}}
	failsOnce := fmt.Sprintf("if test -e %[1]s.tried; then touch %[1]s; else touch %[1]s.tried; false; fi", fenced)
	run(ctx, watchingEast("--continuous", "--auto", "--fence-cmd", failsOnce, "--context", w.file), out, out, noEnv)
	if len(out.steps) > 0 || w.owned("west") != slot.Count || !strings.Contains(w.audit(), "watch: unable to commit") {
		t.Errorf("%d steps are left:\n%s", len(out.steps), &out.text)
	}
}

func TestAContinuousWatchHasACoolDownOnlyIfItIsSet(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]time.Duration{"": 30 * time.Minute, "--continuous": 0, "--continuous --cool-down 30m": 30 * time.Minute} {
		var watch regionWatchCmd
		parser, err := kong.New(&watch)
		if err == nil {
			_, err = parser.Parse(strings.Fields("--from east --to west --context regions.yaml " + flags))
		}
		if err != nil || watch.CoolDown != want {
			t.Errorf("%q: got %v, %v; want %v", flags, watch.CoolDown, err, want)
		}
	}
}

// cues is output that runs each step once its text appears.
type cues struct {
	steps []cue
	text  strings.Builder
}

type cue struct {
	text string
	then func()
}

func (c *cues) Write(b []byte) (int, error) {
	if len(c.steps) > 0 && strings.Contains(string(b), c.steps[0].text) {
		c.steps[0].then()
		c.steps = c.steps[1:]
	}
	return c.text.Write(b)
}

func TestTheWatchLeavesAProtectedDeploymentToItsCoordinators(t *testing.T) {
	t.Parallel()
	w := left(t)
	if _, err := w.arbiter.Put(t.Context(), survival.Table, arbiter.Row{Key: survival.RosterKey, Value: []byte(`{"phase":"on"}`)}); err != nil {
		t.Fatal(err)
	}
	if out, code := w.command(watchingEast("--auto", "--fence-cmd", "true")...); code != exitFailure || !strings.Contains(out, "--survive region") {
		t.Error(code, out)
	}
}
