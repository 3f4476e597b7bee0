package payments

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func TestACopyCallsOnlyWhatIsPermitted(t *testing.T) {
	f := newFixture(t)
	var posts atomic.Int64
	merchant := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { posts.Add(1) }))
	t.Cleanup(merchant.Close)
	const channels, copyToken = "channel=cheap channel=dear channel=wechat ", storecheck.CopyTokenPrefix + "1"
	for _, c := range []struct {
		token, permitted, refusal string
		isPosted, isPublished     bool
	}{
		{token: "restore-1", isPosted: true, isPublished: true},
		{token: copyToken, permitted: "channel=cheap topic=dear", refusal: "channel=dear"},
		{token: copyToken, permitted: channels + "host=127.0.0.1"},
		{token: copyToken, permitted: channels + "host=" + merchant.Listener.Addr().String(), isPosted: true},
		{token: copyToken, permitted: channels + "topic=points", isPublished: true},
		{token: copyToken, permitted: "*", isPosted: true, isPublished: true},
	} {
		kit, config, isPublished := newKit(t), f.Config, false
		_, err := kit.Barrier().DB().ExecContext(t.Context(), "INSERT INTO lockstep_store VALUES (?, 1, 0, '')", c.token)
		must(t, err)
		config.CopyMayCall = strings.Fields(c.permitted)
		config.Publish = func(context.Context, string, []string, [][]byte) error { isPublished = true; return nil }
		s, err := OpenGatewayOnly(t.Context(), config, kit)
		if c.refusal != "" {
			equal(t, "the start is refused", err != nil && strings.Contains(err.Error(), c.refusal), true)
			continue
		}
		must(t, err)
		_, err = s.messages.Client.Post(t.Context(), time.Minute, "shop", merchant.URL, "paid")
		equal(t, c.permitted+": posted", [2]bool{err == nil, posts.Swap(0) > 0}, [2]bool{c.isPosted, c.isPosted})
		err = s.messages.Publish(t.Context(), "points", nil, nil)
		equal(t, c.permitted+": published", [2]bool{err == nil, isPublished}, [2]bool{c.isPublished, c.isPublished})
	}
}
