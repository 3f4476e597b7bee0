//go:build servers

package dtmcompat

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Each scenario must have the same result on DTM and on Lockstep.
func TestScenariosOnBothServers(t *testing.T) {
	t.Parallel()
	for _, c := range []coordinator{startDTM(t, "RequestTimeout: 30\n"), startLockstep(t, "RequestTimeout: 30\n")} {
		for name, run := range map[string]func(*testing.T, coordinator){
			"nginx": behindNginx, "node": idleNodeServer, "delay": repeatedDelayedMessage, "retry limit": boundedRetries, "slow": slowAction,
		} {
			t.Run(c.Name+"/"+name, func(t *testing.T) { t.Parallel(); run(t, c) })
		}
	}
}

const nginxConfig = `daemon off; master_process off; pid %[2]s/pid; error_log stderr; events {}
http {
	access_log off; keepalive_requests 3; gzip on; gzip_types *; gzip_min_length 1; absolute_redirect off;
	client_body_temp_path %[2]s; proxy_temp_path %[2]s; fastcgi_temp_path %[2]s; uwsgi_temp_path %[2]s; scgi_temp_path %[2]s;
	server { listen %[1]s default_server; return 404; }
	server {
		listen %[1]s; server_name pay.test;
		if ($http_user_agent = "") { return 403; }
		if ($http_accept != "application/json") { return 406; }
		location /good { return 200 '{"dtm_result":"SUCCESS"}'; }
		location /refuse { return 200 '{"dtm_result":"FAILURE"}'; }
		location /moved { return 308 /good; }
		location /bad { return 502; }
	}
}`

func behindNginx(t *testing.T, c coordinator) {
	address := local(freePort(t))
	start(t, address, "/usr/sbin/nginx", "-e", "stderr", "-c", writeFile(t, fmt.Sprintf(nginxConfig, address, t.TempDir())))
	for i, path := range strings.Fields(strings.Repeat("bad ", 40) + "good refuse moved good good") {
		gid := fmt.Sprintf("nginx-%02d", i)
		request := saga(gid, "http://"+address+"/"+path)
		request["branch_headers"], request["retry_interval"] = object{"Host": "pay.test"}, 3600
		_, text := c.request(t, "POST", "dtmsvr/submit", request)
		if got, want := c.status(t, gid), map[string]string{"bad": "submitted", "refuse": "failed", "good": "succeed", "moved": "succeed"}[path]; got != want {
			t.Errorf("/%s is %s, want %s: %s", path, got, want, text)
		}
	}
}

func idleNodeServer(t *testing.T, c coordinator) {
	port := freePort(t)
	start(t, local(port), "node", "-e", fmt.Sprintf(
		`require("http").createServer({keepAliveTimeout: 100}, (_, r) => setTimeout(() => r.end("{}"), 50)).listen(%d, "127.0.0.1")`, port))
	for round, pause := range []time.Duration{0, 1500 * time.Millisecond} { // Node closes an idle connection up to a second late.
		time.Sleep(pause)
		var burst sync.WaitGroup
		for i := range 10 {
			burst.Go(func() { c.succeeds(t, "submit", saga(fmt.Sprint("node-", round, "-", i), "http://"+local(port))) })
		}
		burst.Wait()
	}
}

func repeatedDelayedMessage(t *testing.T, c coordinator) {
	p := newParticipant(t)
	request := saga("delayed", p.addresses.Replace(defaultURL[overHTTP]))
	request["trans_type"], request["custom_data"] = "msg", `{"delay":1800}`
	for _, verb := range []string{"submit", "submit", "resetNextCronTime", "submit"} { // A submit waits for any call that it causes.
		c.request(t, "POST", "dtmsvr/"+verb, request)
	}
	if calls := p.script(); len(calls) > 0 || c.status(t, "delayed") != "submitted" {
		t.Errorf("the message is %s after the calls %v", c.status(t, "delayed"), calls)
	}
}

func boundedRetries(t *testing.T, c coordinator) {
	p := newParticipant(t)
	for failures, want := range map[int]int{1: 200, 3: 409} {
		p.script([]reply{{status: 500}, {status: 412}, {status: 421}}[:failures]...)
		request := saga(fmt.Sprint("limited-", failures), p.addresses.Replace(defaultURL[overHTTP]))
		request["retry_limit"] = 2
		status, text := c.request(t, "POST", "dtmsvr/submit", request)
		if calls := len(p.script()); status != want || calls != min(failures+1, 3) {
			t.Errorf("%d failures: %d %s after %d calls", failures, status, text, calls)
		}
	}
}

// slowAction takes longer than the built-in request timeout.
func slowAction(t *testing.T, c coordinator) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(3200 * time.Millisecond) }))
	defer server.Close()
	c.succeeds(t, "submit", saga("slow", server.URL))
}

func TestTheServerTimeoutAppliesUnlessTheClientSetsOne(t *testing.T) {
	t.Parallel()
	c := startLockstep(t, "TimeoutToFail: 1200\n", "--debug-clock")
	for gid, timeout := range map[string]int{"default": 0, "own": 100} {
		c.succeeds(t, "prepare", object{"gid": gid, "trans_type": "tcc", "timeout_to_fail": timeout})
		c.succeeds(t, "registerBranch", object{"gid": gid, "trans_type": "tcc", "branch_id": "01"})
	}
	response, err := http.Post("http://"+c.admin+"/debug/clock/advance?by=100s", "", nil)
	must(t, err)
	must(t, response.Body.Close())
	eventually(t, "the client's own timeout aborts", func() bool { return c.status(t, "own") == "failed" })
	c.succeeds(t, "submit", object{"gid": "default", "trans_type": "tcc"})
}

// A participant that stays ahead of the coordinator's epoch must not cause a retry storm.
func TestStaleAnswersBackOff(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	stale := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls.Add(1)
		http.Error(w, `{"dtm_result":"STALE"}`, http.StatusPreconditionFailed)
	}))
	defer stale.Close()
	healthy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(500 * time.Millisecond) }))
	defer healthy.Close()
	c := startLockstep(t, "")
	for gid, url := range map[string]string{"{slot}stale": stale.URL, "{slot}healthy": healthy.URL} {
		request := saga(gid, url)
		request["wait_result"] = false
		c.succeeds(t, "submit", request)
	}
	eventually(t, "the slot's other saga succeeds", func() bool { return c.status(t, "{slot}healthy") == "succeed" })
	if n := calls.Load(); n == 0 || n > 20 {
		t.Errorf("the stale participant got %d calls", n)
	}
}
