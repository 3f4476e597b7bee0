//go:build infra

package deploytest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type span struct {
	Name, Trace, ID, Parent string
	Attributes, Resource    map[string]any
}

// A transaction of east's begins through west. Its confirm fails before and after a takeover within east, and succeeds after a failover.
func TestOneTraceSpansRetriesTakeoversAndRegions(t *testing.T) {
	const traceID, clientSpan = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	const traceparent = "00-" + traceID + "-" + clientSpan + "-01"
	binary, otlp := filepath.Join(t.TempDir(), "collector"), freeAddr(t)
	run(t, "go", "-C", "collector", "build", "-o", binary, ".")
	collector := start(t, binary, otlp)
	must(t, collector.AwaitTCP(t.Context(), otlp, patience))
	// await returns the first exported span with a name and a region that also satisfies match.
	await := func(name, region string, match func(span) bool) (found span) {
		t.Helper()
		eventually(t, func() error {
			text := read(t, collector.log)
			for line := range strings.Lines(text[:strings.LastIndex(text, "\n")+1]) {
				found = span{}
				must(t, json.Unmarshal([]byte(line), &found))
				if found.Trace == traceID && found.Name == name && (region == "" || found.Resource["lockstep.region"] == region) && match(found) {
					return nil
				}
			}
			return fmt.Errorf("no matching span %q from %q in:\n%s", name, region, text[max(0, len(text)-4000):])
		})
		return found
	}
	childOf := func(id string) func(span) bool { return func(s span) bool { return s.Parent == id } }

	var accept atomic.Bool
	var received sync.Map
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received.Store(r.Header.Get("traceparent"), true)
		if r.URL.Path == "/confirm" && !accept.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer participant.Close()
	d, flag := newDeployment(t), "--otlp-endpoint=http://"+otlp
	journal, _ := newJournal(t)
	d.east.store = []string{"--etcd-endpoints", startEtcd(t), "--journal-url", journal}
	d.serve(d.east, flag)
	d.serve(d.west, flag)

	request(t, "http://"+d.east.http+"/api/dtmsvr/submit",
		`{"gid":"saga","trans_type":"saga","steps":[{"action":"`+participant.URL+`/action","compensate":""}],"payloads":["{}"]}`, "traceparent", traceparent)
	await("branch action", "", childOf(await("lockstep commit", "east", childOf(clientSpan)).ID))

	openShop(t, "http://"+d.east.shop)
	gid := "0"
	for i := 1; slot.Of(gid)%2 != 0; i++ { // Even slots are east's.
		gid = strconv.Itoa(i)
	}
	c, err := client.Dial(d.west.grpc)
	must(t, err)
	defer func() { must(t, c.Close()) }()
	_, err = c.Execute(metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent), client.Tx{Gid: gid,
		Branches: []client.Branch{{ID: "1", Try: participant.URL + "/try", Confirm: participant.URL + "/confirm", Cancel: participant.URL + "/cancel", Payload: []byte("{}")}},
	}, client.Decided)
	must(t, err)
	root := await("lockstep execute", "west", childOf(clientSpan))
	first := await("branch try", "east", childOf(root.ID))
	retry := await("branch confirm", "east", func(s span) bool { return s.Parent == root.ID && s.Attributes["lockstep.attempt"] == 2.0 })

	second := *d.east
	second.grpc, second.http, second.admin = freeAddr(t), freeAddr(t), freeAddr(t)
	d.east.coordinator.Kill()
	d.serve(&second, flag)
	resumed := await("branch confirm", "east", func(s span) bool {
		return s.Parent == root.ID && s.Resource["service.instance.id"] != first.Resource["service.instance.id"]
	})

	second.coordinator.Kill()
	accept.Store(true)
	d.failOver()
	last := await("branch confirm", "west", func(s span) bool { return s.Parent == root.ID && s.Attributes["lockstep.outcome"] == "done" })
	for _, s := range []span{first, retry, resumed, last} {
		if _, ok := received.Load("00-" + traceID + "-" + s.ID + "-01"); !ok {
			t.Errorf("the participant did not get the context of %+v", s)
		}
	}
}
