package control

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestTheHeadlineComparesTheCoordinators(t *testing.T) {
	failed := func(kind health.Kind, region, name string) []health.Connection {
		return []health.Connection{{Target: health.Target{Kind: kind, Region: region, Name: name}, Error: "bad certificate", ForMillis: 20_000}}
	}
	for want, fault := range map[string]func(s *Status, east, west *Region){
		"journal in east is failing: only coordinator b in east cannot use it": func(_ *Status, east, _ *Region) {
			east.Status.Failing = map[string]string{"journal": "bad certificate"}
			east.viewpoints[1].connections = failed(health.Journal, "east", "")
		},
		"coordinator a in east cannot reach coordinator w:1 in west, which runs: bad certificate": func(_ *Status, east, _ *Region) {
			east.viewpoints[0].connections = failed(health.Coordinator, "west", "w:1")
		},
		"east cannot reach participant pay in west": func(_ *Status, east, _ *Region) {
			for i := range east.viewpoints {
				east.viewpoints[i].connections = failed(health.Participant, "west", "pay")
			}
		},
		"some coordinators in west do not answer (): its start has failed (refused)": func(_ *Status, east, west *Region) {
			east.viewpoints[0].connections = failed(health.Coordinator, "west", "w:1")
			west.Components = []health.Component{health.Observed(health.Coordinator, "west", "w:2", io.EOF)}
			west.Error, west.distress = "refused", "its start has failed"
			east.Status.Paths[0].Home = "west"
		},
		"coordinator b in east cannot reach the arbiter, so its global decisions wait: arbiter member m: bad": func(_ *Status, east, _ *Region) {
			east.viewpoints[1] = viewpoint{"b", 20_000, failed(health.ArbiterMember, "", "m")}
		},
		"etcd in east, or the network to it, is slow": func(_ *Status, east, _ *Region) {
			for kind, took := range map[health.Kind]int64{health.Etcd: 1400, health.Kafka: 600} {
				slow := health.Connection{Target: health.Target{Kind: kind, Region: "east"}, TookMillis: took, ForMillis: 20_000}
				east.viewpoints[0].connections = append(east.viewpoints[0].connections, slow)
			}
		},
		"participant pay in east is failing: only coordinator a": func(_ *Status, east, _ *Region) {
			east.Components = []health.Component{health.Observed(health.Participant, "east", "pay", errors.New("bad certificate"))}
			east.viewpoints[0].connections = append(failed(health.Participant, "east", "pay"), failed(health.Participant, "west", "pay")...)
		},
		"requests of clients to idle in east: the probe fails: its balancer": func(_ *Status, east, west *Region) {
			east.Status.Paths[0] = paths.Path{Key: paths.Key{Kind: paths.Clients, Entry: "east", Home: "east", Participant: "idle"}, ProbeError: "its balancer"}
			west.Status.Paths = nil
		},
		"journal in west is slow: a trigger": func(_ *Status, _, west *Region) { west.Status.SlowJournal = "a trigger" },
		"the arbiter answers reads, but most of its members are failing: NOSPACE": func(s *Status, _, _ *Region) {
			s.Arbiter = append(s.Arbiter, health.Observed(health.ArbiterMember, "", "m", errors.New("NOSPACE")))
		},
		"etcd in west is failing: no answer in time": func(_ *Status, east, west *Region) {
			west.Status.Failing = map[string]string{"etcd": context.DeadlineExceeded.Error()}
			west.Slots, west.Lost, east.Status.Paths = nil, 512, nil
		},
		"participant pay in west": func(_ *Status, _, west *Region) {
			west.Status.Paths[1].Participant = "pay"
			for _, name := range []string{"idle", "pay"} {
				west.Components = append(west.Components, health.Observed(health.Participant, "west", name, io.EOF))
			}
		},
	} {
		status := regionsWithFailingClients(20_000)
		status.Regions[0].viewpoints = []viewpoint{{address: "a"}, {address: "b"}}
		fault(status, &status.Regions[0], &status.Regions[1])
		all := status.listIssues(&slot.Map{})
		if !strings.HasPrefix(all[0].Summary, want) || !all[0].Critical {
			t.Errorf("%s: the headline is %+v", want, all[0])
		}
		for _, issue := range all[1:] {
			if issue.CausedBy == "" {
				t.Errorf("%s: %q is not folded below it", want, issue.Summary)
			}
		}
	}
}

func TestAFailoverExplainsFailuresOnlyForAWhile(t *testing.T) {
	for nowMillis, want := range map[int64]health.Kind{10_000: health.Region, 60_000: partTransactions} {
		status := regionsWithFailingClients(20_000)
		status.Regions[0].Status.NowMillis = nowMillis
		status.Regions[1] = Region{Region: "west", Lost: 512}
		roster := survival.Roster{Regions: map[string]survival.Member{"east": {State: survival.Current}, "west": {LeftMillis: 1}}}
		status.Survival = &Survival{Regions: map[string]string{"west": "out"}, view: survival.View{Roster: roster, Owners: &slot.Map{}}}
		if got := status.listIssues(&slot.Map{})[0]; got.Part.Kind != want {
			t.Errorf("after %d ms, the headline is %q", nowMillis, got.Summary)
		}
	}
}

func TestAStartRaisesNoFalseAlarm(t *testing.T) {
	status := regionsWithFailingClients(0)
	east, west := &status.Regions[0], &status.Regions[1]
	east.Status.Paths, west.Status.Paths = nil, nil
	west.Status.UpMillis, west.Status.Failing = 500, map[string]string{"journal": health.ErrStarting.Error()}
	east.viewpoints = []viewpoint{{connections: []health.Connection{{Target: health.Target{Kind: health.Coordinator, Region: "west"}, Error: "refused", ForMillis: 9000}}}}
	all := status.listIssues(&slot.Map{})
	if !strings.Contains(all[0].Summary, "is starting") || slices.ContainsFunc(all, func(i Issue) bool { return i.Critical || i.Part.Kind == partLink }) {
		t.Errorf("%+v", all)
	}
}
