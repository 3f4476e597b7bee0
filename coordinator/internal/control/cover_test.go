package control

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// coveredEast returns a deployment in which east is covered, and the current region west reports some failing stores and components.
func coveredEast(t *testing.T, failing map[string]string, components ...health.Component) (_ editor, revision int64) {
	t.Helper()
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = adminclient.RegionStatus{Failing: failing}
		if r.URL.Path == health.Path {
			answer = components
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(west.Close)
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	s := &Service{File: file, Regions: adminclient.New(file, nil, "", 0), Timeout: time.Minute}
	s.Arbiter, _ = arbitertest.Start(t)
	value, err := json.Marshal(survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{"east": {Covered: true}, "west": {State: survival.Current}}})
	if err == nil {
		revision, err = s.Arbiter.Put(t.Context(), survival.Table, arbiter.Row{Key: survival.RosterKey, Value: value})
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.editor(), revision
}

func requireCover(t *testing.T, s editor, want bool) {
	t.Helper()
	if roster, _, err := s.Arbiter.Roster(t.Context()); err != nil || roster.Regions["east"].Covered != want {
		t.Fatalf("the roster is %+v, %v; want east covered: %t", roster, err, want)
	}
}

func TestARepairEndsACoverOnlyIfItRewritesThatRegionFromASoundOne(t *testing.T) {
	t.Parallel()
	altered := reconcile.Finding{Class: reconcile.AmountAltered, Region: "east"}
	for name, c := range map[string]struct {
		finding            reconcile.Finding
		failing            map[string]string
		isRefused, isEnded bool
	}{
		"an account":           {finding: altered, isEnded: true},
		"a removed posting":    {finding: reconcile.Finding{Class: reconcile.Unreplicated, Region: "west", Evidence: []byte(`{"region":"east"}`)}, isEnded: true},
		"an unpublished event": {finding: reconcile.Finding{Class: reconcile.Unpublished, Region: "east"}},
		"another region":       {finding: reconcile.Finding{Class: reconcile.AmountAltered, Region: "west"}},
		"a failing source":     {finding: altered, failing: map[string]string{"journal": "it has lost rows"}, isRefused: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := coveredEast(t, c.failing)
			if err := s.uncoverForRepair(t.Context(), Actor{Name: "ann", Direct: true}, &c.finding); (err != nil) != c.isRefused {
				t.Errorf("got %v, want a refusal: %t", err, c.isRefused)
			}
			requireCover(t, s, !c.isEnded)
		})
	}
}

func TestACoverDoesNotEndForAnActionFromAnOlderRoster(t *testing.T) {
	t.Parallel()
	s, revision := coveredEast(t, nil)
	err := s.uncoverAt(t.Context(), Actor{Name: "ann", Direct: true}, "east", "it is seeded", revision-1)
	if refusal, ok := errors.AsType[*Error](err); !ok || refusal.Code != Conflict {
		t.Errorf("got %v, want a conflict", err)
	}
	requireCover(t, s, true)
}

func TestARestoreEndsACoverUnlessNoOtherRegionIsSound(t *testing.T) {
	t.Parallel()
	for name, failing := range map[string]map[string]string{"a sound survivor": nil, "a failing survivor": {"journal": "it has lost rows"}} {
		t.Run(name, func(t *testing.T) {
			s, _ := coveredEast(t, failing)
			if err := (Membership{editor: s}).PrepareRestore(t.Context(), Actor{Name: "ann", Direct: true}, "east"); err != nil {
				t.Error(err)
			}
			requireCover(t, s, failing != nil)
		})
	}
}

func TestADeadParticipantKeepsNoCoverOfARegionThatHasSetItAside(t *testing.T) {
	t.Parallel()
	for aside, isEnded := range map[string]bool{"bonus": true, "wallets": false} {
		t.Run(aside, func(t *testing.T) {
			s, _ := coveredEast(t, nil, health.Observed(health.Participant, "west", "bonus", errors.New("connection refused")))
			_, err := s.Arbiter.Put(t.Context(), "participant-store", arbiter.Row{Key: "east/" + aside, Value: []byte(`{"id":"a","generation":2,"aside":"waiting"}`)})
			for _, name := range []string{"bonus", "wallets"} {
				participant := registry.Participant{Name: name, Placement: registry.Replicated, Endpoints: map[string]string{"east": "http://east", "west": "http://west"}}
				err = errors.Join(err, registry.Set(t.Context(), s.Arbiter, participant))
			}
			if err != nil {
				t.Fatal(err)
			}
			err = s.uncover(t.Context(), Actor{Name: "ann", Direct: true}, "east", "it is seeded")
			if isRefused := errors.Is(err, errMayBeOnlyCopy); isRefused == isEnded {
				t.Errorf("got %v, want the cover to end: %t", err, isEnded)
			}
			requireCover(t, s, !isEnded)
		})
	}
}

// West's database waits for east's, which is the last replica. East must not wait for west's in turn.
func TestADatabaseThatIsSetAsideKeepsNoCoverOfTheRegionWithTheLastReplica(t *testing.T) {
	t.Parallel()
	for cause, isEnded := range map[survival.Cause]bool{survival.Works: true, survival.Outdated: false} {
		s, _ := coveredEast(t, nil, health.Observed(health.Participant, "west", "bonus", errors.New("it is set aside")))
		s.File.Regions["east"] = topology.Region{}
		bonus := registry.Participant{Name: "bonus", Placement: registry.Replicated, Endpoints: map[string]string{"east": "http://east", "west": "http://west"}}
		report := survival.Report{Region: "east", Member: "east-0", Parts: []survival.Part{{Kind: survival.Participant, Region: "east", Name: "bonus", Cause: cause}}}
		_, asideErr := s.Arbiter.Put(t.Context(), "participant-store", arbiter.Row{Key: "west/bonus", Value: []byte(`{"id":"a","generation":2,"aside":"waiting"}`)})
		_, reportErr := s.Arbiter.Reports(t.Context(), &report)
		if err := errors.Join(asideErr, reportErr, registry.Set(t.Context(), s.Arbiter, bonus)); err != nil {
			t.Fatal(err)
		}
		err := s.uncover(t.Context(), Actor{Name: "ann", Direct: true}, "east", "it is seeded")
		if isRefused := errors.Is(err, errMayBeOnlyCopy); isRefused == isEnded {
			t.Errorf("cause %q: got %v, want the cover to end: %t", cause, err, isEnded)
		}
		requireCover(t, s, !isEnded)
	}
}
