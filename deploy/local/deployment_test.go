package local

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// twoRegions plans two regions, each with a wallet.
func twoRegions(t *testing.T) *Deployment {
	t.Helper()
	bin, err := build.Programs("")
	noError(t, err)
	a, err := FreeAddrs(12)
	noError(t, err)
	d := &Deployment{Bin: bin, Dir: t.TempDir(), File: filepath.Join(t.TempDir(), "regions.yaml"), Participants: []Participant{Replicated("wallet")}}
	d.Arbiter = d.Members(Member{Name: "a", Client: a[10], Peer: a[11]})
	for i, name := range []string{"east", "west"} {
		a := a[5*i:]
		r, err := d.AddRegion(name, Addresses{HTTP: a[0], GRPC: a[1], Admin: a[2]}, a[3], d.File)
		noError(t, err)
		r.Services = []*Service{{Node: d.Node(name+"/wallet", Participants("wallet", "sqlite:"+filepath.Join(d.Dir, name+".db"), a[4]))}}
		d.Participants[0].Endpoints = append(d.Participants[0].Endpoints, name+"=http://"+a[4])
		t.Cleanup(r.Kill)
	}
	t.Cleanup(d.Arbiter[0].Kill)
	noError(t, WriteRegionsFile(d.File, d.Topology(nil)))
	return d
}

func TestStartSkipsRunningNodesAndLostRegions(t *testing.T) {
	d := twoRegions(t)
	east, west := d.Regions[0], d.Regions[1]
	noError(t, d.Start(t.Context()))
	if list, err := d.Run(t.Context(), "participant", "list"); err != nil || !strings.Contains(list, "wallet") {
		t.Fatalf("the wallet is not registered: %s%v", list, err)
	}
	coordinator := east.Coordinators[0].PID()
	east.Broker.Kill()
	west.Kill()
	west.IsLost = true
	noError(t, d.Start(t.Context()))
	if !east.Broker.Alive() || east.Coordinators[0].PID() != coordinator || slices.ContainsFunc(west.Nodes(), (*Node).Alive) {
		t.Error("only the broker of east should have started")
	}

	crashed := east.Services[0].Process()
	crashed.Kill()
	if err := d.Stop(); err == nil || !strings.HasPrefix(err.Error(), "east/wallet: signal: killed") || strings.Contains(err.Error(), "west/") {
		t.Errorf("Stop should report the crash, and not the intended kills: %v", err)
	}
	if slices.ContainsFunc(append(east.Nodes(), d.Arbiter...), (*Node).Alive) {
		t.Error("a node still runs")
	}
}

// The other listener makes the store look ready.
func TestStartNamesAPortThatIsTaken(t *testing.T) {
	for i := range 2 {
		d := twoRegions(t)
		store := []*Node{d.Arbiter[0], d.Regions[0].Broker}[i]
		other, err := net.Listen("tcp", store.Addr)
		noError(t, err)
		if err := d.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "address already in use") {
			t.Errorf("%s: got %v", store.Name, err)
		}
		noError(t, other.Close())
	}
}

func TestAMigrationMayInstallTheProgram(t *testing.T) {
	bin, err := build.Programs("")
	noError(t, err)
	a, err := FreeAddrs(1)
	noError(t, err)
	d := &Deployment{Bin: t.TempDir(), Dir: t.TempDir()}
	s, err := d.Service("app", Recipe{
		Migrate: []string{"ln", "-s", filepath.Join(bin, "lockstep-participants"), filepath.Join(d.Bin, "installed")},
		Command: []string{"installed", "wallet", "--db", "sqlite:{dir}/db", "--listen", "{listen}"},
	}, Placeholders{Listen: a[0], Dir: t.TempDir()})
	noError(t, err)
	defer s.Kill()
	noError(t, d.StartService(t.Context(), s))
	if s.Refuses() {
		t.Error("the service does not listen")
	}
}

func TestAFailedStartQuotesTheLogWithoutPasswords(t *testing.T) {
	d := &Deployment{Dir: t.TempDir()}
	a, err := FreeAddrs(1)
	noError(t, err)
	err = d.Node("app", Command{Program: "/bin/sh", Args: []string{"-c", "echo postgres://ann:secret@db; exit 3"}, Addr: a[0]}).Start(t.Context())
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "ann:xxxxx@db") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyThisPackageAssemblesAnArbiterOrABroker(t *testing.T) {
	files, err := Output(t.Context(), "grep", "-rlE", "--include=*.go", `"(arbiter", "--name|broker", "--data-dir)"`,
		"../../chaos", "../../coordinator", "../../deploy", "../../participants", "../../region")
	noError(t, err)
	if files != "../../deploy/local/commands.go\n" {
		t.Errorf("use Arbiter and Broker in:\n%s", files)
	}
}
