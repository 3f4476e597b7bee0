package invoke

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
)

func lateAttempt(url string) *engine.Call {
	c := callTo(url)
	c.Attempt = attemptsBeforeBreaker + 1
	return c
}

func serving(t *testing.T, f http.HandlerFunc) string {
	s := httptest.NewServer(f)
	t.Cleanup(s.Close)
	return s.URL
}

func replying(t *testing.T, status int, body string, header ...string) string {
	return serving(t, func(w http.ResponseWriter, _ *http.Request) {
		if len(header) > 0 {
			w.Header().Set(header[0], header[1])
		}
		w.WriteHeader(status)
		if _, err := io.WriteString(w, body); err != nil {
			t.Log(err)
		}
	})
}

func wantOutcome(t *testing.T, v *Invoker, c *engine.Call, want txn.Outcome) {
	t.Helper()
	if res := one(t, v, c); res.Outcome != want {
		t.Errorf("%s: %v (%s), want %v", c.URL, res.Outcome, res.Text, want)
	}
}

func TestFencingCodesNeedALockstepParticipant(t *testing.T) {
	t.Parallel()
	v := newInvoker(t, Config{})
	for status, meaning := range map[int]txn.Outcome{412: txn.Stale, 421: txn.Deferred} {
		plain := callTo(replying(t, status, "the ETag is STALE"))
		wantOutcome(t, v, plain, txn.Unknown)
		plain.Fenced = true
		wantOutcome(t, v, plain, meaning)
		wantOutcome(t, v, callTo(replying(t, status, map[int]string{412: `{"dtm_result":"STALE"}`, 421: `{"dtm_result":"MOVED"}`}[status])), meaning)
		wantOutcome(t, v, callTo(replying(t, status, "", batchpb.OfferHeader, "/batch")), meaning)
	}
}

func TestCallsForAnAbsentAccountBackOff(t *testing.T) {
	var d destination
	pause := func(now time.Time) time.Duration {
		res := engine.CallResult{Call: callTo("x"), Outcome: txn.Deferred, RetryAfter: movedPause}
		d.backOff(&res, now)
		return res.RetryAfter
	}
	now := time.Unix(1, 0)
	for range 60 {
		now = now.Add(pause(now))
	}
	if late, next := pause(now), pause(now.Add(time.Minute)); late != maxMovedPause || next != movedPause {
		t.Errorf("pauses of %v after 60 calls and %v for the next move", late, next)
	}
}

func TestAFailingRouteDoesNotHoldBackOtherCalls(t *testing.T) {
	t.Parallel()
	gateway := serving(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/bad" {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	v := newInvoker(t, Config{BreakerFails: 2, BreakerPause: time.Hour})
	for range 10 {
		wantOutcome(t, v, callTo(gateway+"/bad"), txn.Unknown)
	}
	wantOutcome(t, v, callTo(gateway+"/good"), txn.Done)
}

func TestACallOnAClosedConnectionIsResentOnce(t *testing.T) {
	t.Parallel()
	var used sync.Map
	var poisoned atomic.Int32
	server := serving(t, func(_ http.ResponseWriter, r *http.Request) {
		if _, reused := used.LoadOrStore(r.RemoteAddr, true); r.URL.Path == "/poison" && poisoned.Add(1) > 0 || reused {
			panic(http.ErrAbortHandler)
		}
	})
	v := newInvoker(t, Config{})
	for range 5 {
		wantOutcome(t, v, callTo(server), txn.Done)
	}
	if wantOutcome(t, v, callTo(server+"/poison"), txn.Unknown); poisoned.Load() > 2 {
		t.Errorf("the request was sent %d times", poisoned.Load())
	}
}

func TestResultWordsAreFoundInAnyAnswer(t *testing.T) {
	t.Parallel()
	v := newInvoker(t, Config{})
	var body bytes.Buffer
	zstdWriter, err := zstd.NewWriter(&body)
	if err != nil {
		t.Fatal(err)
	}
	for encoding, w := range map[string]io.WriteCloser{"gzip": gzip.NewWriter(&body), "deflate": zlib.NewWriter(&body), "br": brotli.NewWriter(&body), "zstd": zstdWriter} {
		body.Reset()
		_, err := io.WriteString(w, strings.Repeat("FAILUR AILURE ", 100)+"FAILURE")
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		wantOutcome(t, v, callTo(replying(t, 200, body.String(), "Content-Encoding", encoding)), txn.Refused)
		wantOutcome(t, v, callTo(replying(t, 200, "", "Content-Encoding", encoding)), txn.Done)
	}
	for word, want := range map[string]txn.Outcome{"SUCCESS": txn.Done, "FAILURE": txn.Refused} {
		wantOutcome(t, v, callTo(replying(t, 200, strings.Repeat(" ", answerBytesMax-3)+word)), want)
	}
}

func TestCredentialsStayWithTheirServer(t *testing.T) {
	t.Parallel()
	seen := make(chan string, maxRequests)
	hop := func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		seen <- password + r.Header.Get("X-Api-Key") + r.Referer()
		if to := r.URL.Query().Get("to"); to != "" {
			http.Redirect(w, r, to, http.StatusTemporaryRedirect)
		}
	}
	own, other := serving(t, hop), serving(t, hop)
	via := func(base, to string) string { return base + "/?to=" + url.QueryEscape(to) }
	c := callTo(via(strings.Replace(own, "//", "//user:password@", 1), via("", via(other, own))))
	c.Headers = map[string]string{"X-Api-Key": "key"}
	wantOutcome(t, newInvoker(t, Config{}), c, txn.Done)
	close(seen)
	if got := [4]string{<-seen, <-seen, <-seen, <-seen}; got != [4]string{"passwordkey", "passwordkey"} {
		t.Errorf("the four requests carried %q", got)
	}
}

func TestAProxyDoesNotBypassTheAllowList(t *testing.T) {
	t.Parallel()
	proxy, proxyErr := url.Parse(replying(t, http.StatusConflict, ""))
	allow, err := ParseAllow([]string{"127.0.0.2"})
	if err := errors.Join(err, proxyErr); err != nil {
		t.Fatal(err)
	}
	v := newInvoker(t, Config{Proxy: http.ProxyURL(proxy), Allow: allow})
	wantOutcome(t, v, callTo("http://127.0.0.2:1/"), txn.Refused)
	wantOutcome(t, v, callTo("http://localhost:1/"), txn.Unknown)
}

// switchboard forwards each new connection to its current backend. Connections to a former backend can be silenced.
type switchboard struct {
	net.Listener
	backend atomic.Value
	silent  atomic.Bool
}

func (s *switchboard) serve() {
	for {
		front, err := s.Accept()
		if err != nil {
			return
		}
		backend := s.backend.Load().(string)
		back, err := net.Dial("tcp", backend)
		if err != nil {
			return
		}
		pump := func(to, from net.Conn) {
			for buffer, err := make([]byte, 4096), error(nil); err == nil; {
				var n int
				if n, err = from.Read(buffer); n > 0 && (!s.silent.Load() || s.backend.Load() == backend) {
					_, err = to.Write(buffer[:n])
				}
			}
			_ = to.Close() // The other direction may have closed it.
		}
		go pump(front, back)
		go pump(back, front)
	}
}

func TestOldAndSilentConnectionsAreReplaced(t *testing.T) {
	t.Parallel()
	for scheme, backend := range map[string]func(reply string) string{
		"http://": func(reply string) string { return strings.TrimPrefix(replying(t, 200, reply), "http://") },
		"":        func(reply string) string { return grpcServerOf(t, []byte(reply)) },
	} {
		for silent, age := range map[bool]time.Duration{true: time.Hour, false: 200 * time.Millisecond} {
			s := &switchboard{Listener: httptest.NewUnstartedServer(nil).Listener}
			s.backend.Store(backend("old"))
			s.silent.Store(silent)
			go s.serve()
			v, c := newInvoker(t, Config{ConnectionAge: age}), callTo(scheme+s.Addr().String()+"/p.S/M")
			wantOutcome(t, v, c, txn.Done)
			s.backend.Store(backend("new"))
			c.WantResult, c.Timeout = true, 300*time.Millisecond
			for until := time.Now().Add(20 * time.Second); string(one(t, v, c).Result) != "new"; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(until) {
					t.Fatalf("%s, silent %v: the new backend was never called", c.URL, silent)
				}
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
