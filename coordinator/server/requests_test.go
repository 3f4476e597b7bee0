package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
)

func (c jsonCaller) want(method, body string, status int, text string, headers ...string) jsonReply {
	c.t.Helper()
	reply := c.call(method, body, headers...)
	if reply.status != status || !strings.Contains(reply.body, text) {
		c.t.Errorf("%s %s: got %d %s, want %d %s", method, body, reply.status, reply.body, status, text)
	}
	return reply
}

// agreeable returns the URL of a participant that accepts every call.
func agreeable(t *testing.T) string {
	participant := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(participant.Close)
	return participant.URL
}

func executing(branch string) string { return `{"wait":"WAIT_FINISHED","branches":[` + branch + `]}` }

func TestInvalidAndMissingTries(t *testing.T) {
	t.Parallel()
	var answersProbes atomic.Bool
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/lockstep/probe" && !answersProbes.Load() {
			return
		}
		w.Header().Set(batchpb.OfferHeader, "/batch")
		if payload, err := io.ReadAll(r.Body); err != nil || r.URL.Path == "/batch" {
			http.NotFound(w, r)
		} else if r.URL.Path == "/try" {
			http.Error(w, string(payload), http.StatusBadRequest)
		}
	}))
	defer participant.Close()
	c := serve(t).plainCaller()
	untried := func(more string) string {
		return executing(fmt.Sprintf(`{"id":"b","confirm_url":%q,"cancel_url":%[1]q%s}`, participant.URL, more))
	}
	for range 2 { // The first answer shows that the participant is fenced. The retry must still get its outcome.
		c.want("Execute", untried(""), 200, `"skipped"`, "Idempotency-Key", "k")
	}
	c.want("Execute", untried(""), 400, "has no try_url")
	c.want("Execute", untried(`,"no_try":true`), 200, "PHASE_COMMITTED")
	c.want("Execute", untried(`,"payload_json":"order123","try_url":"`+participant.URL+`/try"`), 200, `rejected its try: HTTP status 400: \"order123\"`)

	answersProbes.Store(true) // A coordinator that has never called the participant must ask it.
	serve(t).plainCaller().want("Execute", untried(""), 400, "has no try_url")
}

func TestAKeyMeansOneRequestWhileItsOutcomeIsKept(t *testing.T) {
	t.Parallel()
	p, url := serveWith(t, func(s *Server) { s.TrimEvery = 10 * time.Millisecond }, "--keep-finished=1h"), agreeable(t)
	c := p.plainCaller()
	c.want("Get", `{"idempotency_key":"k"}`, 404, "unknown")
	first := executing(branchAt(url, `{"to":"ann","amount":30}`))
	gid := c.want("Execute", first, 200, "PHASE_COMMITTED", "Idempotency-Key", `"k"`).Gid
	retry := func() {
		c.want("Execute", first, 200, gid, "Idempotency-Key", "k")
		c.want("Execute", `{"idempotency_key":"k","options":{"timeout_ms":9},"branches":[`+branchAt(url, `{"amount":30.00,"to":"ann"}`)+`]}`, 200, gid)
		c.want("Execute", strings.Replace(first, ":30}", ":999}", 1), 409, "first request has committed", "Idempotency-Key", "k")
		c.want("Begin", `{"idempotency_key":"k"}`, 409, "first request has committed")
		c.want("Get", `{}`, 200, `"anonymous"`, "Idempotency-Key", "k")
	}
	retry()
	p.clock.Advance(2 * time.Hour)
	eventually(t, "only the outcome is kept", func() bool {
		_, _, body := ask(t, c.client, "GET", "http://"+p.addr.Admin+"/v1/transaction?gid="+gid, "", "")
		return strings.Contains(body, `"bodies":false`)
	})
	retry()
}

func TestAKeySurvivesUnquotingAndTurningOnTokens(t *testing.T) {
	t.Parallel()
	dir, body := "--data-dir="+t.TempDir(), executing(branchAt(agreeable(t), "{}"))
	before := serve(t, dir, "--quoted-keys=literal")
	gid := before.plainCaller().want("Execute", body, 200, "PHASE_COMMITTED", "Idempotency-Key", `"k"`).Gid
	if err := before.stop(); err != nil {
		t.Fatal(err)
	}
	flags, ca, tokens := securedFlags(t)
	after := serve(t, append(flags, dir, "--quoted-keys=unquote", shopTenant+",anonymous=shop")...)
	jsonCaller{t, web(t, ca.client()), "https://" + after.addr.HTTP, tokens["shop-1"]}.want("Execute", body, 200, gid, "Idempotency-Key", `"k"`)
}

func TestQueryKVListsACategory(t *testing.T) {
	t.Parallel()
	c := serve(t).plainCaller()
	ask(t, c.client, "GET", c.base+"/api/dtmsvr/subscribe?topic=paid&url="+agreeable(t), "", "")
	if _, _, body := ask(t, c.client, "GET", c.base+"/api/dtmsvr/queryKV?cat=topics", "", ""); !strings.Contains(body, `"paid"`) {
		t.Error(body)
	}
}
