package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func (w *world) expectExit(code int, text string, args ...string) {
	w.t.Helper()
	if out, got := w.command(args...); got != code || !strings.Contains(out, text) {
		w.t.Errorf("%v: got %d, want %d and %q:\n%s", args, got, code, text, out)
	}
}

func TestAnArbiterMemberIsReadyOnlyWithAMajority(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	members := map[string]local.Member{}
	for _, name := range []string{"a", "b", "c"} {
		members[name] = local.Member{Name: name, Client: arbitertest.FreeAddr(t), Peer: arbitertest.FreeAddr(t)}
	}
	start := func(name string) (await func(status int), stop func() string) {
		ctx, cancel := context.WithCancel(ctx)
		health, exit := arbitertest.FreeAddr(t), make(chan int, 1)
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		args := local.Arbiter(t.TempDir(), members[name], members["a"], members["b"], members["c"]).With("--health-addr", health).Args
		go func() { exit <- run(ctx, args, log, log, noEnv) }()
		await = func(status int) {
			eventually(t, ctx, fmt.Sprint(name, " answers ", status), func() bool {
				response, err := http.Get("http://" + health + "/readyz")
				return err == nil && response.Body.Close() == nil && response.StatusCode == status
			})
		}
		return await, func() string {
			cancel()
			code := <-exit
			text, err := os.ReadFile(log.Name())
			if err := errors.Join(err, log.Close()); err != nil || code != exitOK {
				t.Errorf("member %s exited with %d: %v\n%s", name, code, err, text)
			}
			return string(text)
		}
	}
	await, stop := start("c")
	await(http.StatusServiceUnavailable)
	stop()

	await, stop = start("a")
	await(http.StatusServiceUnavailable)
	_, stopSecond := start("b")
	await(http.StatusOK)
	stopSecond()
	await(http.StatusServiceUnavailable)
	if log := stop(); !strings.Contains(log, "component=etcd") {
		t.Errorf("etcd's warnings are missing:\n%s", log)
	}
}

func TestInitOnceNeitherChangesNorReplacesADeployment(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, address := arbitertest.Start(t)
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = etcd.Put(t.Context(), "/used/lockstep/1/identity", `{"deployment":"earlier"}`)
	used, fresh := filepath.Join(t.TempDir(), "used"), filepath.Join(t.TempDir(), "fresh")
	settings := "etcd-endpoints: [" + address + "]\n"
	if err := errors.Join(err, etcd.Close(), os.WriteFile(used, []byte(settings+"etcd-prefix: /used"), 0o600), os.WriteFile(fresh, []byte(settings), 0o600)); err != nil {
		t.Fatal(err)
	}
	w.expectExit(exitFailure, "belongs to deployment earlier", "region", "init", "--once", used)
	w.expectExit(exitOK, "has the regions east and", "region", "init", "--once", fresh, "--regions", "east")
	w.expectExit(exitOK, "the regions east; nothing was changed", "region", "init", "--once", used, "--regions", "east,west")
}

func TestReasonAndContextReachTheirCommands(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init", "--reason", "TICKET-1")
	if audit := w.audit(); !strings.Contains(audit, "(reason: TICKET-1)") {
		t.Errorf("the audit is:\n%s", audit)
	}
	w.expectExit(exitUsage, "north", "region", "settle", "--from", "north", "--confirm-region", "north", "--reason", "TICKET-2")
	w.admin["west"].HandleFunc("/v1/", func(out http.ResponseWriter, r *http.Request) {
		http.Error(out, fmt.Sprintf(`{"gid":"from-west","reason":%q}`, r.FormValue("reason")), http.StatusOK)
	})
	w.expectExit(exitOK, "from-west", "tx", "show", "g")
	w.expectExit(exitOK, "TICKET-3", "tx", "stop", "g", "--region", "west", "--reason", "TICKET-3")
	w.expectExit(exitFailure, "404", "tx", "stop", "g") // East answered, so the change is not repeated.
	w.expectExit(exitUsage, "one of east, west", "journal", "accept-loss")
	w.expectExit(exitUsage, "either --context", "tx", "list", "--tls")
}

func TestTheMemoryLimitFollowsTheContainer(t *testing.T) {
	for container, want := range map[string]int64{"": 850 << 20, "2147483648": 1700 << 20, "536870912": 425 << 20} {
		if got := memoryLimitFor(container); got != want {
			t.Errorf("%q: got %d, want %d", container, got, want)
		}
	}
}
