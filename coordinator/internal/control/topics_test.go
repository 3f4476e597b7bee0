package control

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestARegionalTopicIsSurvivedOnlyPartly(t *testing.T) {
	t.Parallel()
	arb, _ := arbitertest.Start(t)
	store := func(table, key, value string) {
		if _, err := arb.Put(t.Context(), table, arbiter.Row{Key: key, Value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
	judge := func() *Survival {
		found := &Survival{Survives: true}
		(&Service{Arbiter: arb}).Monitor().addRegionalTopics(t.Context(), &Status{Regions: []Region{{Region: "east"}, {Region: "west"}}}, found)
		found.except(nil)
		return found
	}
	store("topic-imports", "done", `{"version":1,"regions":["east","west"]}`)
	store("topics", "sent", `{"version":1,"shared":{"value":"W10="}}`)
	if found := judge(); !found.Survives {
		t.Errorf("with a shared topic: %+v", found)
	}

	store("topics", "paid", `{"version":1,"regional":{"east":{"value":"W10=","subscribers":2}}}`)
	found := judge()
	if found.Survives || !found.Partly || !strings.HasSuffix(found.Why, "DTM topics: paid") {
		t.Errorf("with a regional topic: %+v", found)
	}
	var l issueList
	l.addTopics(found.RegionalTopics)
	if issues := l[rankRedundancy]; len(issues) != 1 || issues[0].Action.ID != "paid" || !strings.Contains(issues[0].Summary, "2 in east and 0 in west") {
		t.Errorf("the issues are %+v", issues)
	}

	store("topics", "newer", `{"version":2}`)
	if found := judge(); !found.Partly || !strings.Contains(found.Why, "could not be read") {
		t.Errorf("with an unreadable topic: %+v", found)
	}
}
