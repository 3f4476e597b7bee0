package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http/httptrace"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// silent is an address that takes connections and never answers, as a host does whose packets are dropped on the way back.
func silent(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// hush lets all of east be silent, and a third region north, which has a participant, and the target's first coordinator.
func (w *world) hush() {
	w.t.Helper()
	raw, err := os.ReadFile(w.file)
	if err != nil {
		w.t.Fatal(err)
	}
	two := func() string { return fmt.Sprintf(`admin: ["http://%s", "http://%s"]`, silent(w.t), silent(w.t)) }
	text := regexp.MustCompile(`(east: .*)admin: \[[^]]+\]`).ReplaceAllString(string(raw), "${1}"+two())
	text = regexp.MustCompile(`(west: .*)admin: \[`).ReplaceAllString(text, fmt.Sprintf(`${1}admin: ["http://%s", `, silent(w.t)))
	text += fmt.Sprintf("  north: {grpc: [%q], %s, kafka: [%q]}\n", silent(w.t), two(), silent(w.t))
	if err := os.WriteFile(w.file, []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
	w.must("region", "init", "--regions", "east,west,north")
	row, err := w.arbiter.Get(w.t.Context(), "participant", "wallet")
	if err != nil || row.Rev == 0 {
		w.t.Fatal(row, err)
	}
	var part map[string]any
	if err := json.Unmarshal(row.Value, &part); err != nil {
		w.t.Fatal(err)
	}
	part["endpoints"].(map[string]any)["north"] = "http://" + silent(w.t)
	if row.Value, err = json.Marshal(part); err == nil {
		_, err = w.arbiter.Put(w.t.Context(), "participant", row)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// withoutTimeouts runs a command whose requests never time out: if it waits for a silent address, it does not finish.
// The calling test must not be parallel.
func (w *world) withoutTimeouts(args ...string) string {
	w.t.Helper()
	defer func(limit time.Duration) { requestLimit = limit }(requestLimit)
	requestLimit = time.Hour
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	var out strings.Builder
	if code := run(ctx, append(args, "--timeout", "1h", "--scan", "1h", "--context", w.file), &out, &out, noEnv); code != exitOK || ctx.Err() != nil {
		w.t.Fatalf("%v: exit code %d, %v\n%s", args, code, ctx.Err(), &out)
	}
	return out.String()
}

// TestAFailoverWaitsForNobodyWhoSaysNothing: it needs the arbiter and the target alone, also where packets are dropped instead of
// refused: at the lost region, at a third one, at a participant there, and at one of the target's own coordinators.
func TestAFailoverWaitsForNobodyWhoSaysNothing(t *testing.T) {
	w := left(t)
	w.hush()
	out := w.withoutTimeouts("region", "failover", "--from", "east", "--to", "west", "--at-risk", "block", "--dry-run")
	for _, want := range []string{"north does not answer: region north did not respond within 1.5s", "west got its last heartbeat 4200 ms ago", "order-7: wallet branch 02 tried", "not included: wallet in north"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
	out = w.withoutTimeouts("region", "failover", "--from", "east", "--to", "west", "--at-risk", "block", "--fenced-by", "power", "--confirm-region", "east", "--plan", "any")
	if w.owned("east") != 0 {
		t.Errorf("east still has %d slots\n%s", w.owned("east"), out)
	}
}

// TestTheFreezeWaitsForNobodyWhoSaysNothing: by then the epochs have changed, and nobody serves the slots.
func TestTheFreezeWaitsForNobodyWhoSaysNothing(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.hush()
	c := &contextFile{Context: w.file, Timeout: 10 * time.Second}
	e := &env{ctx: t.Context(), getenv: noEnv}
	err := c.with(e, func(e *env, o *opened) error {
		a := o.Regions.WithLimits(0, adminclient.MaxBytes) // waiting for a silent address would never end
		ctx, cancel := context.WithTimeout(e.ctx, time.Minute)
		defer cancel()
		seals, err := a.Freeze(ctx, "east", "west", map[int]slot.Epoch{4: 101, 6: 101})
		if ctx.Err() != nil || len(seals) != 2 {
			t.Errorf("seals %v, %v", seals, ctx.Err())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestACoordinatorThatAnsweredIsAskedFirst: beside a silent one only the first question waits.
func TestACoordinatorThatAnsweredIsAskedFirst(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.hush()
	c := &contextFile{Context: w.file, Timeout: 10 * time.Second}
	err := c.with(&env{ctx: t.Context(), getenv: noEnv}, func(e *env, o *opened) error {
		a := o.Regions
		admins := o.File.Regions["west"].Admin // the first one is silent
		for i, want := range []string{admins[0], admins[1], admins[1]} {
			asked := make(chan string, 8)
			ctx := httptrace.WithClientTrace(e.ctx, &httptrace.ClientTrace{GetConn: func(addr string) { asked <- "http://" + addr }})
			if err := a.Canary(ctx, "west", 4); err != nil {
				return err
			}
			if first := <-asked; first != want {
				t.Errorf("request %d went to %s first, want %s", i, first, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
