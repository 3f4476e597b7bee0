package local

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

// wrappedService is a wallet that a shell starts without exec.
func wrappedService(t *testing.T) (*Deployment, *Service) {
	t.Helper()
	bin, err := build.Programs("")
	noError(t, err)
	a, err := FreeAddrs(1)
	noError(t, err)
	d := &Deployment{Bin: bin, Dir: t.TempDir()}
	s, err := d.Service("app", Recipe{Ready: "/healthz", Command: []string{"sh", "-c", `"$0" "$@"; echo done`,
		filepath.Join(bin, "lockstep-participants"), "wallet", "--db", "sqlite:{dir}/db", "--listen", "{listen}"},
	}, Placeholders{Listen: a[0], Dir: t.TempDir()})
	noError(t, err)
	t.Cleanup(s.Kill)
	return d, s
}

func TestAServiceEndsWithTheScriptThatStartedIt(t *testing.T) {
	for name, end := range map[string]func(*Service){
		"Kill":      (*Service).Kill,
		"Stop":      func(s *Service) { noError(t, s.Process().Stop()) },
		"Terminate": func(s *Service) { t.Log("the script:", s.Terminate(t.Context())) },
	} {
		d, s := wrappedService(t)
		noError(t, d.StartService(t.Context(), s))
		end(s)
		if !s.Refuses() {
			t.Errorf("the service still listens after %s", name)
			noError(t, syscall.Kill(-s.PID(), syscall.SIGKILL))
		}
	}
}

func TestARestartEndsWhatADeadScriptHasLeft(t *testing.T) {
	d, s := wrappedService(t)
	noError(t, d.StartService(t.Context(), s))
	for name, restart := range map[string]func() error{
		"Start":        func() error { return s.Start(t.Context()) },
		"StartService": func() error { return d.StartService(t.Context(), s) },
	} {
		first := s.Process()
		t.Cleanup(first.Kill)
		noError(t, first.Cmd.Process.Kill())
		<-first.Done()
		noError(t, restart())
		if groupRuns(first.PID) {
			t.Errorf("the first service still runs after %s", name)
		}
	}
}

func TestAnotherProgramIsNotTakenForTheService(t *testing.T) {
	d, s := wrappedService(t)
	other, err := net.Listen("tcp", s.Addr)
	noError(t, err)
	if err := d.StartService(t.Context(), s); err == nil || !strings.Contains(err.Error(), s.Addr+": address already in use") {
		t.Errorf("got %v", err)
	}
	noError(t, other.Close())
}

func TestAFailedStartQuotesOnlyItsOwnWholeLines(t *testing.T) {
	d := &Deployment{Dir: t.TempDir()}
	a, err := FreeAddrs(1)
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(d.Dir, "app.log"), []byte("an earlier start\n"), 0o600))
	for _, script := range []string{"echo the cause", "echo " + strings.Repeat("x", 3000) + "; echo the cause"} {
		err := d.Node("app", Command{Program: "/bin/sh", Args: []string{"-c", script}, Addr: a[0]}).Start(t.Context())
		if err == nil || !strings.HasSuffix(err.Error(), "ends with: the cause") {
			t.Errorf("got %.200v", err)
		}
	}
}
