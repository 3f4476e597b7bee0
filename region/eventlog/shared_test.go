package eventlog

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestReadersSkipOtherDeployments(t *testing.T) {
	t.Parallel()
	_, k := cluster(t)
	for _, id := range []string{"prod", "staging", ""} {
		k.Options.Deployment = id
		events := &source{}
		events.add("of-"+id, 1)
		cfg := events.config(k)
		sent := make(chan struct{}, 1)
		cfg.Partitions, cfg.Sent = 1, func(int, time.Duration) { sent <- struct{}{} }
		stop := run(t, NewPublisher(cfg))
		select {
		case <-sent:
		case <-time.After(time.Minute):
			t.Fatal("nothing was published")
		}
		stop()
	}
	for want, options := range map[string]Options{
		"{of-prod}:0-0":          {Deployment: "prod"},
		"{of-prod}:0-0{of-}:0-0": {Deployment: "prod", AcceptUnmarked: true},
		"":                       {Deployment: "new"},
	} {
		k.Options = options
		r := NewReader(ReaderConfig{Kafka: k, Index: 1, Partitions: 1})
		got, foreign := "", 0
		messages := until(t, r, func(_ []Message, c Chunk) bool { foreign += c.Foreign; return c.Next == c.High })
		r.Close()
		for _, m := range messages {
			if m.Event != nil {
				got += string(m.Event.Gid)
			}
		}
		if got != want || foreign == 0 {
			t.Errorf("%+v: read %q and skipped %d; want %q", options, got, foreign, want)
		}
	}
}

func TestTopicIsCreatedWithoutSettingsThatAPolicyForbids(t *testing.T) {
	t.Parallel()
	c, k := cluster(t)
	c.ControlKey(int16(kmsg.CreateTopics), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		topic := req.(*kmsg.CreateTopicsRequest).Topics[0]
		res := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		res.Topics = []kmsg.CreateTopicsResponseTopic{{Topic: topic.Topic, ErrorCode: int16(kafka.PolicyViolation)}}
		return res, nil, slices.ContainsFunc(topic.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool { return strings.HasPrefix(c.Name, "unclean") })
	})
	k.Options.Topic = "team.east"
	if err := errors.Join(Ensure(t.Context(), k, 2, time.Hour), CheckAccess(t.Context(), k, 2, 0)); err != nil {
		t.Fatal(err)
	}
	k.Options.Deployment = "prod" // A message left by CheckAccess would count as foreign.
	if info, err := Describe(t.Context(), k); err != nil || info.Name != "team.east" || info.Settings["retention.ms"] != "3600000" || info.Foreign != 0 {
		t.Errorf("got %+v, %v", info, err)
	}
}
