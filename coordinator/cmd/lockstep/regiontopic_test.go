package main

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/topics"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
)

// importTopic moves a region's topic "paid" to the arbiter.
func (w *world) importTopic(region string, urls ...string) *dtmwire.Topics {
	w.t.Helper()
	local := memstore.New().KV()
	for _, url := range urls {
		if err := dtmwire.NewTopics(local).Subscribe(w.t.Context(), "paid", url, ""); err != nil {
			w.t.Fatal(err)
		}
	}
	moved := dtmwire.NewTopics(topics.New(topics.Config{
		Region: region, Local: local, Arbiter: w.arbiter, Survive: true, HasOlderPeer: func() bool { return false }, Log: slog.New(slog.DiscardHandler),
	}))
	if _, err := moved.URLs(w.t.Context(), "paid"); err != nil {
		w.t.Fatal(err)
	}
	return moved
}

func TestAnOperatorChoosesARegionalTopicsList(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.importTopic("east", "a", "b")
	w.expect("region choose-topic paid --from west", exitFailure, "west has not moved its topics")
	west := w.importTopic("west", "c")
	expectInWest := func(want string) {
		t.Helper()
		if urls, err := west.URLs(t.Context(), "paid"); err != nil || strings.Join(urls, " ") != want {
			t.Errorf("west has %v (%v), want %s", urls, err, want)
		}
	}

	w.expect("region choose-topic paid --from north", exitUsage, `"north" is not one of east, west`)
	w.expect("region choose-topic payd --from east", exitFailure, `no topic "payd"`)
	w.expect("region choose-topic paid --from east --dry-run", exitOK, "2 in east and 1 in west; nothing was changed")
	if code, body := w.request(eveViewer, "POST topics/choose", `{"topic":"paid","from":"east"}`); code != control.Forbidden {
		t.Errorf("a viewer's choice: %s", body)
	}
	expectInWest("c")

	w.expect("region choose-topic paid --from east --reason T-1", exitOK, "now has the list of east in every region")
	expectInWest("a b")
	w.expect("region history", exitOK, "choose-topic", `T-1: topic "paid" gets the list of east`)
	w.expect("region choose-topic paid --from west", exitOK, "already has one list")
}

func TestStatusPrintsTheCommandForARegionalTopic(t *testing.T) {
	t.Parallel()
	file := &contextFile{Context: "regions.yaml", Timeout: 10 * time.Second}
	for topic, want := range map[string]string{
		"order paid": "lockstep region choose-topic 'order paid' --from REGION --context regions.yaml",
		"-paid":      "lockstep region choose-topic --from REGION --context regions.yaml -- -paid",
	} {
		if got := file.command(nil, control.Action{Kind: control.ChooseTopic, ID: topic}); got != want {
			t.Errorf("the command is %q, want %q", got, want)
		}
	}
}
