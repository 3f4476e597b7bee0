package storeguard

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// promoted is a synchronous standby that replays its last commit, and is promoted, just after the first read.
type promoted struct {
	Table
	reads  int64
	marked bool
}

func (p *promoted) Read(context.Context, []string) (State, error) {
	p.reads++
	return State{
		Identity: storecheck.Identity{ID: "db", Generation: 1}, Stored: "db",
		Lanes: map[string]int64{"lane": min(p.reads, 2)}, WrittenMillis: map[string]int64{"lane": 1},
	}, nil
}

func (*promoted) RequireWritable(context.Context) error { return nil }

func (p *promoted) ReplaceIdentity(context.Context, State, storecheck.Identity) error {
	p.marked = true
	return nil
}

func TestAStandbyThatCatchesUpDuringACheckIsNotMarked(t *testing.T) {
	var m Memory
	claim := &storecheck.Claim{Position: storecheck.Position{ID: "db", Generation: 1, Lanes: map[string]int64{"lane": 2}}}
	m.Hear(claim)
	standby := &promoted{}
	report, err := m.Serve(t.Context(), standby, storecheck.Request{Do: storecheck.DoCheck}, claim)
	if err != nil || standby.marked || report.Problem.Cause != storecheck.Unconfirmed {
		t.Errorf("marked: %v, problem: %v, error: %v", standby.marked, report.Problem, err)
	}
}

// forked is a database whose latest commit was at the time 5000.
type forked struct {
	Table
	state State
}

func (f *forked) Read(context.Context, []string) (State, error) { return f.state, nil }
func (*forked) RequireWritable(context.Context) error           { return nil }
func (*forked) LastWritten(context.Context) (int64, error)      { return 5000, nil }

func (f *forked) ReplaceIdentity(_ context.Context, _ State, next storecheck.Identity) error {
	f.state.Identity = next
	return nil
}

// The other copy's commits may be older than this one's last, so a recovery must not take them for cleaned ones.
func TestACopyThatKeptServingIsNotIntactUntilItsLastCommit(t *testing.T) {
	for name, c := range map[string]struct {
		server string
		count  int64
		want   int64
	}{"one of two copies": {"a", 1, 1}, "restored in place": {"a", 0, 5000}, "restored on another server": {"b", 1, 5000}} {
		var m Memory
		id := storecheck.Identity{ID: "db", Generation: 1}
		check := &Check{m: &m, Found: &State{Identity: id, Server: "a"}}
		lane := check.TakeLane()
		check.Committed(lane)

		claim := &storecheck.Claim{Position: storecheck.Position{ID: "db", Generation: 1, Lanes: map[string]int64{"of the other copy": 1}}}
		m.Hear(claim)
		database := &forked{state: State{Identity: id, Stored: "db", Server: c.server, Lanes: map[string]int64{lane.Name: c.count}}}
		_, err := m.Serve(t.Context(), database, storecheck.Request{Do: storecheck.DoCheck}, claim)
		if got := database.state.Identity; err != nil || got.Mark != storecheck.Behind || got.IntactMillis != c.want {
			t.Errorf("%s: got %+v, %v; want intact until %d", name, got, err, c.want)
		}
	}
}

func TestTheTimesOfAForeignDatabaseDoNotCountAsIntact(t *testing.T) {
	for stored, want := range map[storecheck.Identity]int64{
		{ID: "a copy"}: storecheck.IntactUnknown,
		{ID: "a marked copy", Mark: storecheck.Behind, IntactMillis: 4000}: storecheck.IntactUnknown,
		{ID: "a seed", IntactMillis: 4000}:                                 4000,
	} {
		var m Memory
		database := &forked{state: State{Identity: stored, Stored: "other"}}
		begin := storecheck.Request{Do: storecheck.DoBegin, Identity: storecheck.Identity{ID: "db", Generation: 2}}
		if report, err := m.Serve(t.Context(), database, begin, nil); err != nil || report.Identity.IntactMillis != want {
			t.Errorf("%s: got %+v, %v; want intact until %d", stored.ID, report.Identity, err, want)
		}
	}
}

// A standby gets every token of its primary, and keeps its name when it is promoted.
func TestOnlyTheAdmittedServerTakesCalls(t *testing.T) {
	var m Memory
	claim := &storecheck.Claim{Position: storecheck.Position{ID: "db", Generation: 1}}
	primary := State{Server: "primary"}
	standby := &forked{state: State{Identity: storecheck.Identity{ID: "db", Generation: 1, Server: primary.serverHash()}, Stored: "db", Server: "standby"}}
	ask := func(in storecheck.Request) storecheck.Report {
		claim.Challenges = m.Answer("db").Challenges
		m.Hear(claim)
		report, err := m.Serve(t.Context(), standby, in, claim)
		if err != nil {
			t.Fatal(err)
		}
		return report
	}
	check := storecheck.Request{Do: storecheck.DoCheck}
	ask(storecheck.Request{Do: storecheck.DoAdmit, Server: primary.serverHash()})
	found := ask(check)
	if found.Problem == nil || !found.NewServer {
		t.Fatalf("a challenge that was met on the primary has confirmed the standby: %+v", found)
	}
	if got := ask(storecheck.Request{Do: storecheck.DoAdmit, Server: found.Server}); got.NewServer || got.Problem != nil {
		t.Fatalf("the admitted server is refused: %+v", got)
	}
	standby.state.Identity.Server = primary.serverHash()
	if got := ask(check); got.Problem == nil {
		t.Errorf("it still serves after another server was admitted: %+v", got)
	}
}
