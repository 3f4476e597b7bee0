//go:build servers

package dtmcompat

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
)

const overHTTP, overRPC, overGRPC = "http", "json-rpc", "grpc"

var defaultURL = map[string]string{overHTTP: "http://$HTTP/pay", overRPC: "http://$HTTP/rpc?method=debit", overGRPC: "$GRPC/pay.Account/Debit"}

// testCase is one transaction with one branch. The client and the branch use the same transport.
type testCase struct {
	name, transport, mode, url, payload string
	headers                             map[string]string
	replies                             []reply
	// difference is the row of dtm-differences.md that explains why Lockstep differs. want is then the status that it must reach.
	difference int
	want       string
}

func (c *testCase) differsIf(condition bool, row int, want string) {
	if condition {
		c.difference, c.want = row, want
	}
}

type generator struct {
	transport string
	cases     []*testCase
}

func (g *generator) add(name string, replies ...reply) *testCase {
	c := &testCase{name: fmt.Sprintf("%.60s", name), transport: g.transport, mode: "saga", url: defaultURL[g.transport], payload: `{"amount":1}`, replies: replies}
	g.cases = append(g.cases, c)
	return c
}

func generate(t *testing.T, transport string) []*testCase {
	g := &generator{transport: transport}
	g.requests()
	if transport == overGRPC {
		g.grpcAnswers()
	} else {
		g.urls()
		g.httpAnswers(t)
		g.redirects()
	}
	return g.cases
}

func (g *generator) requests() {
	for _, mode := range []string{"saga", "msg", "tcc", "xa"} {
		c := g.add(mode)
		c.mode = mode
		c.differsIf(mode == "xa" && g.transport == overRPC, 18, "succeed")
		c.differsIf(mode == "xa" && g.transport == overHTTP, 20, "succeed")
		empty := g.add(mode + " with an empty URL")
		empty.mode, empty.url = mode, ""
	}
	for _, payload := range []string{"", "null", "[1]", "a=1&b=2", `{"text":"支付 <&> \u0000"}`, `{"gid":"other"}`, `{"id":9007199254740993}`, `{"a":"` + strings.Repeat("x", 400_000) + `"}`} {
		c := g.add("payload " + payload)
		c.payload = payload
		c.differsIf(g.transport == overRPC && !strings.HasPrefix(payload, "{"), 18, map[bool]string{true: "succeed"}[payload == "" || payload == "null"])
		c.differsIf(g.transport == overRPC && strings.Contains(payload, "993"), 18, "succeed")
	}
	large := g.add("payload over the limit")
	large.payload, large.difference = `{"a":"`+strings.Repeat("x", 600_000)+`"}`, 16
	headers := [][2]string{{"Authorization", "Bearer t"}, {"x-lower_case.1", "v"}, {"X-Empty", ""}, {"Cookie", "a=1; b=2"}, {"dtm-tenant", "a"},
		{"User-Agent", "custom"}, {"X-Long", strings.Repeat("v", 8000)}, {"trace-bin", "支付"}, {"traceparent", "00-1-2-01"}}
	if g.transport != overGRPC {
		headers = append(headers, [][2]string{{"Host", "pay.test"}, {"host", "pay.test:81"}, {"Accept", "text/xml"}, {"Accept-Encoding", "identity"},
			{"Content-Type", "application/vnd.api+json"}, {"Connection", "close"}, {"Content-Length", "1"}, {"X-Space", " a  b "}}...)
	}
	if g.transport == overHTTP {
		headers = append(headers, [2]string{"Content-Type", "application/x-www-form-urlencoded"})
	}
	for _, h := range headers {
		g.add("header " + h[0] + ": " + h[1]).headers = map[string]string{h[0]: h[1]}
	}
}

func (g *generator) urls() {
	for _, base := range []string{"http://$HTTP", "http://$OTHER", "http://user:p%40ss@$HTTP"} {
		for _, path := range []string{"", "/", "/a//b/../c/", "/a%2Fb", "/a b", "/支付", "/a;v=1", "/{id}"} {
			for _, query := range []string{"", "?", "?method=m&z=1&a=%20+", "?method=m&gid=own#fragment"} {
				g.add("url " + base + path + query).url = base + path + query
			}
		}
	}
	if g.transport == overHTTP {
		g.add("upper-case scheme").url = "HTTP://$HTTP/pay"
	}
}

func (g *generator) httpAnswers(t *testing.T) {
	for status := 200; status < 600; status++ {
		if !testing.Short() || http.StatusText(status) != "" {
			g.add(fmt.Sprint("status ", status), reply{status: status, body: "{}"})
		}
	}
	// Each final status follows another on the same connection.
	for _, informational := range []int{100, 102, 103, 199} {
		for _, status := range []int{200, 409} {
			g.add(fmt.Sprint(informational, " then ", status), reply{informational: informational, status: status, body: "{}"})
		}
	}
	for _, body := range []string{`{"result":{"dtm_result":"FAILURE"}}`, `{"result":"ONGOING"}`, `{"result":"failure"}`, `{"error":{"code":-32000,"message":"FAILURE"}}`,
		`{"error":{"code":-32000,"message":"no"}}`, `{"error":{"code":412}}`, "FAILURE", "ONGOING FAILURE", "ok", ""} {
		g.add("body "+body, reply{status: 200, body: body})
	}
	g.add("FAILURE in a 500", reply{status: 500, body: "FAILURE"}).differsIf(true, 11, "submitted")
	g.add("ONGOING in a 409", reply{status: 409, body: "ONGOING"}).differsIf(true, 11, "failed")
	g.add("failure code", reply{status: 200, body: `{"error":{"code":-32901}}`}).differsIf(g.transport == overRPC, 21, "failed")
	for _, word := range []string{"SUCCESS", "FAILURE"} {
		body := `{"result":"` + strings.Repeat("x", 200_000) + word + `"}`
		for _, h := range [][2]string{{"Connection", "close"}, {"X-Large", strings.Repeat("v", 100_000)}, {"Content-Encoding", "utf-8"}, {"Content-Length", "999999"}} {
			g.add(word+" with "+h[0], reply{status: 200, header: http.Header{h[0]: {h[1]}}, body: body})
		}
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write([]byte(body))
		must(t, errors.Join(err, w.Close()))
		compressed := reply{status: 200, header: http.Header{"Content-Encoding": {"gzip"}}, body: packed.String()}
		g.add(word+" in gzip", compressed)
		g.add(word+" in requested gzip", compressed).headers = map[string]string{"Accept-Encoding": "gzip"}
	}
}

func (g *generator) redirects() {
	for _, status := range []int{301, 302, 303, 307, 308} {
		for _, to := range []string{"/next?a=1", "http://$HTTP/next", "http://$OTHER/next"} {
			redirect := reply{status: status, header: http.Header{"Location": {to}}}
			g.add(fmt.Sprint(status, " to ", to), redirect).differsIf(status < 307, 15, "submitted")
			if status >= 307 {
				c := g.add(fmt.Sprint(status, " with a key to ", to), redirect)
				c.headers = map[string]string{"X-Api-Key": "secret"}
				c.differsIf(strings.Contains(to, "OTHER"), 22, "succeed")
			}
		}
	}
	for _, hops := range []int{9, 10} {
		c := g.add(fmt.Sprint(hops, " redirects"))
		for range hops {
			c.replies = append(c.replies, reply{status: 307, header: http.Header{"Location": {"/next"}}})
		}
	}
	// DTM sends the cookie with every later call, so this case comes last.
	g.add("cookie", reply{status: 307, header: http.Header{"Location": {"/next"}, "Set-Cookie": {"session=1"}}}).differsIf(true, 23, "succeed")
}

func (g *generator) grpcAnswers() {
	all := []codes.Code{409, 412, 421, 425}
	for code := range codes.Unauthenticated + 1 {
		all = append(all, code)
	}
	for _, code := range all {
		for _, text := range []string{"", "FAILURE", "ONGOING"} {
			g.add(fmt.Sprint(code, " ", text), reply{code: code, body: text}).differsIf(code == 409, 21, "failed")
		}
	}
	for _, size := range []int{70_000, 4_000_000, 5_000_000} {
		g.add(fmt.Sprint("reply of ", size), reply{body: strings.Repeat("x", size)}).differsIf(size > 4<<20, 16, "succeed")
	}
	g.add("HTTP branch").url = defaultURL[overHTTP]
}
