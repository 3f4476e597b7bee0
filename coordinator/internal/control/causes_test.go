package control

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// regionsWithFailingClients returns a status in which no component fails.
func regionsWithFailingClients(forMillis int64) *Status {
	status := &Status{Arbiter: []health.Component{{Up: true}}, Drift: DriftStatus{Unverified: "the scans are late"}}
	for name, other := range map[string]string{"east": "west", "west": "east"} {
		st := &adminclient.RegionStatus{Status: replica.Status{Origins: []replica.OriginStatus{{Region: other}}}}
		for _, kind := range []paths.Kind{paths.Transactions, paths.Clients} {
			st.Paths = append(st.Paths, paths.Path{Key: paths.Key{Kind: kind, Entry: name, Home: name}, Failed: 6, Succeeded: 2, FailingMillis: forMillis})
		}
		status.Regions = append(status.Regions, Region{Region: name, Status: st, Slots: map[slot.Status]int{slot.Active: 512}, Coordinators: []adminclient.Coordinator{{Member: name + "-1"}}})
	}
	slices.SortFunc(status.Regions, func(a, b Region) int { return strings.Compare(a.Region, b.Region) })
	return status
}

func TestOneIncidentHasOneHeadline(t *testing.T) {
	const full = "could not extend file: No space left on device"
	calls := paths.Path{Key: paths.Key{Kind: paths.Calls, Entry: "east", Home: "west", Participant: "pay"}, Failed: 9, Error: `500: {"dtm_result":"ERROR","message":"no \"x\" here"}`}
	for want, fault := range map[string]func(s *Status, east, west *Region){
		"journal in west is failing: " + full: func(_ *Status, east, west *Region) {
			west.Status.Failing = map[string]string{"journal": full}
			west.Components = []health.Component{health.Observed(health.Participant, "west", "pay", errors.New("write: "+full))}
			west.Status.Origins[0].LagMillis = 35_000
			west.Status.ApplyStuck = "timeout"
			east.Status.Lagging = "east has unreplicated commits"
			east.Status.Paths = append(east.Status.Paths, calls)
		},
		"arbiter is failing": func(s *Status, east, west *Region) {
			s.Arbiter[0] = health.Observed(health.Arbiter, "", "", io.EOF)
			*east = mergeStatuses("east", []adminclient.CoordinatorStatus{{Err: &adminclient.StatusError{Code: http.StatusServiceUnavailable}}})
			west.Status.ArbiterMillis = 60_000
			west.Status.Lagging = "west has unreplicated commits"
		},
		"receives no heartbeats": func(_ *Status, east, west *Region) {
			east.Status.Lagging = "east has unreplicated commits"
			east.Status.Origins[0].HeardMillis = 40_000
			west.Status.Origins[0].HeardMillis = 40_000
			east.Status.Paths = append(east.Status.Paths, calls)
		},
		"participant 31 in east": func(_ *Status, east, _ *Region) {
			for _, port := range []string{"31", "32"} {
				east.Components = append(east.Components, health.Observed(health.Participant, "east", port, errors.New("dial pay:"+port+": refused")))
			}
		},
		"some coordinators in east": func(_ *Status, east, _ *Region) { east.Error = "no answer" },
		`500: no "x" here`:          func(_ *Status, east, _ *Region) { east.Status.Paths = append(east.Status.Paths, calls) },
	} {
		status := regionsWithFailingClients(20_000)
		fault(status, &status.Regions[0], &status.Regions[1])
		status.Issues = status.listIssues(&slot.Map{})
		status.addClients()
		first := status.Issues[0]
		if !strings.Contains(first.Summary, want) || !first.Critical || !strings.Contains(first.Clients, "75% of the clients") || !status.Regions[1].Clients.Failing {
			t.Errorf("%s: the headline is %+v", want, first)
		}
		for _, issue := range status.Issues[1:] {
			if issue.CausedBy != first.Part.String() {
				t.Errorf("%s: %q is not folded below it", want, issue.Summary)
			}
		}
	}
}

func TestUnrelatedFaultsKeepTheirOwnHeadlines(t *testing.T) {
	status := regionsWithFailingClients(20_000)
	status.Arbiter = append(status.Arbiter, health.Observed(health.ArbiterMember, "", "c", io.EOF), health.Component{Up: true}, health.Component{Up: true})
	status.Regions[0].Status.Failing = map[string]string{"etcd": "no leader"}
	status.Regions[1].Components = []health.Component{health.Observed(health.Participant, "west", "pay", io.EOF)}
	status.Regions[0].Coordinators[0].OffsetMillis = (8 * time.Hour).Milliseconds()
	var causes []string
	for _, issue := range status.listIssues(&slot.Map{}) {
		if issue.CausedBy == "" {
			causes = append(causes, issue.Part.String())
		}
	}
	if want := []string{"etcd in east", "participant pay in west", "clock in east", "arbiter member c"}; !slices.Equal(causes, want) {
		t.Errorf("the causes are %q, want %q", causes, want)
	}
}

func TestARestartIsNotCritical(t *testing.T) {
	for _, c := range []struct {
		serverMillis, clientsMillis int64
		isCritical                  bool
	}{{3000, 3000, false}, {20_000, 3000, true}, {3000, 20_000, true}} {
		for name, restart := range map[string]func(east, west *Region){
			"journal in west": func(_, west *Region) {
				west.Status.Failing, west.Status.FailingMillis = map[string]string{"journal": "refused"}, map[string]int64{"journal": c.serverMillis}
			},
			"region in west": func(east, west *Region) { west.Status, east.Status.Origins[0].HeardMillis = nil, c.serverMillis },
		} {
			status := regionsWithFailingClients(c.clientsMillis)
			restart(&status.Regions[0], &status.Regions[1])
			all := status.listIssues(&slot.Map{})
			if all[0].Part.String() != name || all[0].Critical != c.isCritical || slices.ContainsFunc(all, func(i Issue) bool { return i.Critical }) != c.isCritical {
				t.Errorf("%s, %+v: %+v", name, c, all)
			}
		}
	}
}

func TestAFailedOverRegionExplainsOnlyFailuresThatHaveEnded(t *testing.T) {
	for hasEnded, want := range map[bool]health.Kind{true: health.Region, false: partClients} {
		got := arrange([]Issue{{Part: Part{Kind: health.Region, Region: "west"}}, {Part: Part{Kind: partClients, Region: "east"}, Critical: true, hasEnded: hasEnded}})
		if got[0].Part.Kind != want {
			t.Errorf("ended %t: the headline is about %s", hasEnded, got[0].Part)
		}
	}
}

func TestASilentRegionsClientsDoNotCountAsUnaffected(t *testing.T) {
	status := regionsWithFailingClients(20_000)
	status.Regions[1].Status = nil
	status.Issues = status.listIssues(&slot.Map{})
	status.addClients()
	if got := status.Issues[0].Clients; !strings.HasPrefix(got, "Every request to west may fail, and it has 50% of the slots. Elsewhere, 75%") {
		t.Error(got)
	}
	status.Regions[0].Components = []health.Component{health.Observed(health.Participant, "east", "pay", io.EOF)}
	if status.addClients(); !strings.Contains(status.Issues[0].Clients, "participant in east may fail, and is not counted") {
		t.Error(status.Issues[0].Clients)
	}
}

func TestAPolicyThatIsNotInForceNamesItsPart(t *testing.T) {
	var list issueList
	list.addAtRisk("east", AtRisk{Differing: []string{"wallet in west"}})
	if got := list[rankAccounts][0].Part; got != (Part{Kind: partPolicy, Region: "east"}) {
		t.Errorf("the issue is about %v", got)
	}
}

func TestDamagedHistoryNamesItsPartAndIsNoConsequence(t *testing.T) {
	for want, damage := range map[Part]func(*adminclient.RegionStatus){
		{Kind: partDivergence, Region: "east"}:  func(s *adminclient.RegionStatus) { s.Diverged = []place.Diverged{{Gid: "g", Why: "unknown here"}} },
		{Kind: partStoppedSlot, Region: "east"}: func(s *adminclient.RegionStatus) { s.Unpublishable = map[int]string{4: "broken"} },
		{Kind: partStoppedSlot, Region: "east", From: "west"}: func(s *adminclient.RegionStatus) {
			s.Origins[0].Stopped = []replica.SlotStop{{Slot: 4, Reason: "another chain"}}
		},
	} {
		status := regionsWithFailingClients(60_000)
		east := status.Regions[0].Status
		east.Failing = map[string]string{"journal": "no space left"}
		damage(east)
		if first := status.listIssues(&slot.Map{})[0]; first.Part != want || first.CausedBy != "" {
			t.Errorf("the first issue is %+v, want an independent one about %v", first, want)
		}
	}
}
