package control

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// scene is a protected deployment in which each region has served 100 requests.
type scene struct {
	*Status
	east, west *Region
	view       survival.View
	reports    []survival.Report
}

func newScene() *scene {
	s := &scene{Status: &Status{Arbiter: []health.Component{{Kind: health.Arbiter, Up: true}}}}
	for _, name := range []string{"a", "b", "c"} {
		s.Arbiter = append(s.Arbiter, health.Observed(health.ArbiterMember, "", name, nil))
	}
	s.view = survival.View{Owners: &slot.Map{}, Roster: survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{}}}
	for n := range s.view.Owners {
		s.view.Owners[n].Strict = true
	}
	for _, pair := range [][2]string{{"east", "west"}, {"west", "east"}} {
		name := pair[0]
		st := &adminclient.RegionStatus{WantsSurvival: true, Status: replica.Status{Origins: []replica.OriginStatus{{Region: pair[1]}}}}
		st.Paths = []paths.Path{{Key: paths.Key{Kind: paths.Clients, Entry: name, Home: name}, Succeeded: 100}}
		s.Regions = append(s.Regions, Region{Region: name, Status: st, Slots: map[slot.Status]int{slot.Active: 512}})
		s.view.Roster.Regions[name] = survival.Member{State: survival.Current}
		s.reports = append(s.reports, survival.Report{Region: name, Member: name})
	}
	s.east, s.west = &s.Regions[0], &s.Regions[1]
	return s
}

func (s *scene) emptyEast() { s.east.Slots, s.west.Slots[slot.Active] = nil, slot.Count }

func (s *scene) failOverEast() {
	s.emptyEast()
	s.east.Lost, s.west.Forced = 512, 512
	s.view.Roster.Regions["east"] = survival.Member{Covered: true}
}

func (s *scene) stopEast() {
	s.east.Status, s.east.Error = nil, "connection refused"
	s.west.Status.Origins[0].HeardMillis = 40_000
	s.loseMember(1)
}

func (s *scene) loseMember(i int) {
	member := health.Target{Kind: health.ArbiterMember, Name: s.Arbiter[i].Name}
	s.Arbiter[i] = health.Observed(member.Kind, "", member.Name, io.EOF)
	s.west.viewpoints = []viewpoint{{connections: []health.Connection{{Target: member, Error: "EOF", ForMillis: 35_000}}}}
}

func (s *scene) failRead(err error) { s.Arbiter[0] = health.Observed(health.Arbiter, "", "", err) }

func (r *Region) fail(kind health.Kind, name string, err error, forMillis int64) *health.Component {
	c := health.Observed(kind, r.Region, name, err)
	c.FailingMillis = forMillis
	if kind != health.Participant {
		r.Status.Failures = append(r.Status.Failures, c)
	}
	r.Components = append(r.Components, c)
	return &r.Components[len(r.Components)-1]
}

// read returns the text of the verdict and the issues, and the number of causes.
func (s *scene) read() (text string, causes int) {
	if s.Arbiter[0].Up {
		s.Survival = survivalOf(s.Regions, s.view, s.reports)
		s.Survival.Survives = s.Survival.Why == ""
		s.conclude(s.view.Owners)
	} else {
		s.concludeWithoutArbiter()
	}
	lines := []string{s.Verdict.Headline, s.Verdict.Traffic, s.Verdict.Protection, s.Verdict.Advice}
	for _, issue := range s.Issues {
		lines = append(lines, issue.Summary, issue.Effect)
		if issue.CausedBy == "" {
			causes++
		}
	}
	return strings.Join(lines, "\n"), causes
}

func TestTheVerdictNamesWhoServesAndOneThingToDo(t *testing.T) {
	for name, c := range map[string]struct {
		fault        func(*scene)
		level        Level
		causes       int
		next         ActionKind
		says, avoids []string
	}{
		"no fault": {func(*scene) {}, LevelOK, 0, "",
			[]string{"Regions east and west serve all slots.\n0% failed in the last 30s (0 of 200).\nThe loss of a region would be survived.\nNothing."}, nil},
		"a stalled disk after its failover": {func(s *scene) {
			s.failOverEast()
			s.loseMember(1)
			s.east.fail(health.Etcd, "", context.DeadlineExceeded, 38_000)
			s.east.fail(health.Journal, "", health.Stalled.Errorf("a lock"), 8000)
			s.east.fail(health.Kafka, "", io.EOF, 30_000)
			s.east.fail(health.Participant, "pay", context.DeadlineExceeded, 20_000)
		}, LevelCritical, 1, VerifyRegions,
			[]string{"Region west serves all slots. Region east is failed over.", "NOT be survived", "Repair what the failing servers in east share"},
			[]string{"has returned", "Payments that need its accounts"}},
		"failures an hour apart": {func(s *scene) {
			s.east.fail(health.Journal, "", io.EOF, 3_600_000)
			s.east.fail(health.Participant, "pay", io.EOF, 20_000)
		}, LevelCritical, 2, VerifyRegions, []string{"Region east has a failing server."}, []string{"together"}},
		"one failed read": {func(s *scene) {
			s.failRead(context.DeadlineExceeded)
			s.loseMember(1)
		}, LevelWarning, 2, CheckArbiter, []string{"serve all slots", "Repair arbiter member a."}, []string{"no majority", "503"}},
		"a region and then the majority": {func(s *scene) {
			s.stopEast()
			s.loseMember(3)
			s.failRead(context.DeadlineExceeded)
			s.west.Status.ArbiterMillis = 4000
		}, LevelCritical, 2, CheckArbiter, []string{"No region serves", "Bring a majority"}, nil},
		"an expired certificate of the arbiter": {func(s *scene) {
			s.failRead(x509.CertificateInvalidError{Reason: x509.Expired})
		}, LevelWarning, 1, CheckArbiter, []string{"Renew the certificates of the arbiter's members."}, []string{"no majority"}},
		"packet loss": {func(s *scene) {
			s.east.Status.Paths = append(s.east.Status.Paths, paths.Path{Key: paths.Key{Kind: paths.Calls, Entry: "east", Home: "west", Participant: "pay"}, Failed: 9, Succeeded: 20})
			s.west.Status.Paths = append(s.west.Status.Paths, paths.Path{Key: paths.Key{Kind: paths.Calls, Entry: "west", Home: "west", Participant: "pay"}, Succeeded: 50})
			s.east.Status.Paths[0].Failed = 50
		}, LevelCritical, 1, VerifyRegions, []string{"20% failed", "Repair the link between east and west."}, []string{"Every failing call goes to"}},
		"a database that was rolled back": {func(s *scene) {
			s.west.Status.Unpublishable = map[int]string{256: "the journal has lost event 3"}
			s.west.fail(health.Participant, "pay", errors.New("its database lacks commits"), 0).Store = string(storecheck.Behind)
		}, LevelCritical, 1, RecoverParticipant, []string{"its database lacks commits"}, nil},
		"a region that was failed over": {func(s *scene) { s.failOverEast(); s.stopEast() }, LevelWarning, 1, CheckRegion,
			[]string{"Bring east back.", "sent to east may fail without being counted"}, nil},
		"a drained region that has stopped": {func(s *scene) {
			s.view.Intentions.Drains = map[string]survival.Drained{"east": {Who: "ann", Why: "new disks"}}
			s.emptyEast()
			s.stopEast()
		}, LevelPlanned, 1, ReturnRegion, []string{"Region east is drained.", "(by ann): new disks", "NOT be survived"}, []string{"slots fail"}},
		"a drain on stop": {func(s *scene) {
			s.reports[0].Stopping, s.reports[0].Leaving = true, true
			s.emptyEast()
			s.stopEast()
		}, LevelPlanned, 1, CheckRegion, []string{"--drain-on-stop", "Start the coordinators of east again."}, nil},
		"a fault beside a drain": {func(s *scene) {
			s.view.Intentions.Drains = map[string]survival.Drained{"east": {}}
			s.emptyEast()
			s.west.fail(health.Journal, "", io.EOF, 20_000)
		}, LevelCritical, 2, VerifyRegions, []string{"Repair journal in west."}, nil},
		"automation off": {func(s *scene) { s.view.Intentions.AutomationOff = true }, LevelPlanned, 1, AutomationOn,
			[]string{"NOT be survived: the automation is off, so a failover would need an operator."}, nil},
		"a loss with the automation off": {func(s *scene) { s.view.Intentions.AutomationOff = true; s.stopEast() }, LevelCritical, 2, AutomationOn,
			[]string{"Region west serves 512 of 1024 slots. Region east does not answer."}, []string{"fail back automatically"}},
	} {
		s := newScene()
		c.fault(s)
		text, causes := s.read()
		if v := s.Verdict; v.Level != c.level || causes != c.causes || v.Action.Kind != c.next {
			t.Errorf("%s: level %s, %d causes and action %q; want %s, %d and %q:\n%s", name, v.Level, causes, v.Action.Kind, c.level, c.causes, c.next, text)
		}
		for _, want := range c.says {
			if !strings.Contains(text, want) {
				t.Errorf("%s: %q is missing:\n%s", name, want, text)
			}
		}
		for _, wrong := range c.avoids {
			if strings.Contains(text, wrong) {
				t.Errorf("%s: it says %q:\n%s", name, wrong, text)
			}
		}
	}
}

func TestAPlannedStateNeedsActionOnlyIfItEndsTheProtection(t *testing.T) {
	for needsAction, intentions := range map[bool]survival.Intentions{false: {Drains: map[string]survival.Drained{"east": {}}}, true: {AutomationOff: true}} {
		s := newScene()
		s.view.Intentions = intentions
		if text, _ := s.read(); len(s.NeedsAction(time.Now())) > 0 != needsAction {
			t.Errorf("with %+v, the need for action is not %t:\n%s", intentions, needsAction, text)
		}
	}
}
