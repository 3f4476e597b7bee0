package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/record"
)

func (p *process) mustAsk(method, address, body string) string {
	p.t.Helper()
	code, _, answer := ask(p.t, web(p.t, nil), method, "http://"+address, "", body)
	if code != http.StatusOK {
		p.t.Fatalf("%s %s: %d %s", method, address, code, answer)
	}
	return answer
}

func (p *process) subscribe(topic string, s *shop) {
	p.t.Helper()
	p.mustAsk("GET", p.addr.HTTP+"/api/dtmsvr/subscribe?"+url.Values{"topic": {topic}, "url": {s.url}}.Encode(), "")
}

// publish returns the message's gid when all subscribers have it.
func (p *process) publish(topic string) string {
	p.t.Helper()
	gid := dtmClients(p.t, p)[0].newGid()
	p.mustAsk("POST", p.addr.HTTP+"/api/dtmsvr/submit", fmt.Sprintf(`{"gid":%q,"trans_type":"msg","wait_result":true,"steps":[{"action":"topic://%s"}],"payloads":["{}"]}`, gid, topic))
	return gid
}

func (p *process) awaitTopicIssues(want ...control.ActionKind) (status control.Status) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint("the topics need ", want), func() bool {
		status = control.Status{}
		if err := json.Unmarshal([]byte(p.mustAsk("GET", p.addr.Admin+"/v1/control/status", "")), &status); err != nil {
			p.t.Fatal(err)
		}
		var got []control.ActionKind
		for _, issue := range status.Issues {
			if strings.Contains(issue.Summary, "DTM topic") {
				got = append(got, issue.Action.Kind)
			}
		}
		return status.Survival != nil && slices.Equal(got, want)
	})
	return status
}

func TestSubscriptionsSurviveTheirRegion(t *testing.T) {
	t.Parallel()
	regions, arb := regionPair(t, "--survive=region")
	east, west := regions["east"], regions["west"]
	a, b := openShop(t), openShop(t)
	for _, topic := range []string{"equal", "differs"} {
		east.subscribe(topic, a)
		west.subscribe(topic, a)
	}
	east.subscribe("differs", b)
	west.awaitTopicIssues(control.UpgradeFormat)

	if err := arb.RaiseRecordFormat(t.Context(), record.OpenFormat); err != nil {
		t.Fatal(err)
	}
	if regional := west.awaitTopicIssues(control.ChooseTopic).Survival.RegionalTopics; len(regional) != 1 || regional[0].Name != "differs" {
		t.Errorf("the regional topics are %+v", regional)
	}
	if gid := west.publish("differs"); !a.confirmed(gid) || b.confirmed(gid) {
		t.Error("the upgrade has changed west's subscribers of a regional topic")
	}
	west.mustAsk("POST", west.addr.Admin+"/v1/control/topics/choose", `{"topic":"differs","from":"east"}`)
	west.awaitTopicIssues()

	east.subscribe("equal", b)
	east.subscribe("new", a)
	east.subscribe("new", b)
	if err := east.stop(); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"equal", "differs", "new"} {
		if gid := west.publish(topic); !a.confirmed(gid) || !b.confirmed(gid) {
			t.Errorf("a subscriber of %s has missed west's message", topic)
		}
	}
}
