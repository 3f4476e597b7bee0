package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dtm-labs/dtm/client/dtmgrpc/dtmgpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// shop is a participant as DTM's clients name one: by its URL. It notes the confirms of each gid, and refuses them while it is shut.
type shop struct {
	url  string
	mu   sync.Mutex
	shut bool
	did  map[string]int
}

func openShop(t *testing.T) *shop {
	s := &shop{did: map[string]int{}}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.did[r.URL.Query().Get("gid")]++
		if s.shut {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(srv.Close)
	s.url = srv.URL
	return s
}

func (s *shop) confirmed(gid string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.did[gid] > 0
}

// regionPair runs a coordinator of east, which has the even slots, and one of west. There is no Kafka.
func regionPair(t *testing.T, args ...string) (map[string]*process, *arbiter.Arbiter) {
	t.Helper()
	arb, at := arbitertest.Start(t)
	names := []string{"east", "west"}
	if err := arb.Init(t.Context(), names, time.Now(), func(n int) string { return names[n%2] }); err != nil {
		t.Fatal(err)
	}
	text, addr := fmt.Sprintf("arbiter: [%q]\nregions:\n", at), map[string]string{}
	adminAddr := map[string]string{}
	for _, r := range names {
		addr[r] = arbitertest.FreeAddr(t)
		listed := "127.0.0.1:1"
		if adminAddr[r] = "127.0.0.1:0"; slices.Contains(args, "--survive=region") { // That mode asks the other regions.
			listed = arbitertest.FreeAddr(t)
			adminAddr[r] = listed
		}
		text += fmt.Sprintf("  %s: {grpc: [%q], admin: [%q], kafka: [\"127.0.0.1:1\"]}\n", r, addr[r], "http://"+listed)
	}
	file := filepath.Join(t.TempDir(), "regions.yaml")
	put(t, file, text)
	out := map[string]*process{}
	for _, r := range names {
		out[r] = serve(t, append([]string{"--region=" + r, "--ready-without-kafka", "--regions-file=" + file, "--grpc-addr=" + addr[r], "--admin-addr=" + adminAddr[r]}, args...)...)
	}
	return out, arb
}

// dtmClient is one of the three protocols in which DTM's clients speak. headers are the transaction's branch_headers.
type dtmClient struct {
	name           string
	newGid         func() string
	prepare        func(gid string, headers map[string]string) error
	submit         func(gid string, headers map[string]string) error
	registerBranch func(gid, url string) error
}

func dtmClients(t *testing.T, p *process) []dtmClient {
	t.Helper()
	plain := web(t, nil)
	plain.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // DTM's clients know of none
	post := func(url string, body any) (map[string]any, error) {
		raw, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		resp, err := plain.Post(url, "application/json", strings.NewReader(string(raw)))
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		said, err := io.ReadAll(resp.Body)
		var out map[string]any
		if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(said, &out) != nil || out["error"] != nil {
			return nil, fmt.Errorf("%s: %s %s %w", url, resp.Status, said, err)
		}
		return out, nil
	}
	global := func(gid string, headers map[string]string) map[string]any {
		return map[string]any{"gid": gid, "trans_type": "tcc", "branch_headers": headers}
	}
	branch := func(gid, url string) map[string]any {
		return map[string]any{"gid": gid, "trans_type": "tcc", "branch_id": "01", "data": "{}", "confirm": url, "cancel": url}
	}
	http1 := dtmClient{name: "http", newGid: func() string {
		_, _, body := ask(t, plain, "GET", "http://"+p.addr.HTTP+"/api/dtmsvr/newGid", "", "")
		var out struct{ Gid string }
		_ = json.Unmarshal([]byte(body), &out) // "" is seen
		return out.Gid
	}}
	at := func(path string) string { return "http://" + p.addr.HTTP + "/api/dtmsvr/" + path }
	http1.prepare = func(gid string, h map[string]string) error { _, err := post(at("prepare"), global(gid, h)); return err }
	http1.submit = func(gid string, h map[string]string) error { _, err := post(at("submit"), global(gid, h)); return err }
	http1.registerBranch = func(gid, url string) error { _, err := post(at("registerBranch"), branch(gid, url)); return err }

	call := func(method string, params any) (map[string]any, error) {
		return post("http://"+p.addr.HTTP+"/api/json-rpc", map[string]any{"jsonrpc": "2.0", "id": "1", "method": method, "params": params})
	}
	rpc := dtmClient{name: "json-rpc", newGid: func() string {
		out, err := call("newGid", nil)
		if err != nil {
			t.Fatal(err)
		}
		gid, _ := out["result"].(map[string]any)["gid"].(string)
		return gid
	}}
	rpc.prepare = func(gid string, h map[string]string) error { _, err := call("prepare", global(gid, h)); return err }
	rpc.submit = func(gid string, h map[string]string) error { _, err := call("submit", global(gid, h)); return err }
	rpc.registerBranch = func(gid, url string) error { _, err := call("registerBranch", branch(gid, url)); return err }

	conn, err := grpc.NewClient("passthrough:///"+p.addr.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	c := dtmgpb.NewDtmClient(conn)
	request := func(gid string, h map[string]string) *dtmgpb.DtmRequest {
		return &dtmgpb.DtmRequest{Gid: gid, TransType: "tcc", TransOptions: &dtmgpb.DtmTransOptions{BranchHeaders: h}}
	}
	g := dtmClient{name: "grpc", newGid: func() string {
		out, err := c.NewGid(t.Context(), &emptypb.Empty{})
		if err != nil {
			t.Fatal(err)
		}
		return out.GetGid()
	}}
	bounded := func(f func(ctx context.Context) (*emptypb.Empty, error)) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		_, err := f(ctx)
		return err
	}
	g.prepare = func(gid string, h map[string]string) error {
		return bounded(func(ctx context.Context) (*emptypb.Empty, error) { return c.Prepare(ctx, request(gid, h)) })
	}
	g.submit = func(gid string, h map[string]string) error {
		return bounded(func(ctx context.Context) (*emptypb.Empty, error) { return c.Submit(ctx, request(gid, h)) })
	}
	g.registerBranch = func(gid, url string) error {
		return bounded(func(ctx context.Context) (*emptypb.Empty, error) {
			return c.RegisterBranch(ctx, &dtmgpb.DtmBranchRequest{Gid: gid, TransType: "tcc", BranchID: "01", BusiPayload: []byte("{}"), Data: map[string]string{"confirm": url, "cancel": url}})
		})
	}
	return []dtmClient{http1, rpc, g}
}

// pay is a whole TCC as DTM's SDKs make it.
func (c *dtmClient) pay(gid, url string, headers map[string]string) error {
	if err := c.prepare(gid, headers); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if err := c.registerBranch(gid, url); err != nil {
		return fmt.Errorf("registerBranch: %w", err)
	}
	if err := c.submit(gid, headers); err != nil {
		return fmt.Errorf("submit: %w", err)
	}
	return nil
}

// TestDTMsClientsMayAskAnyRegion: in each of their protocols newGid gives what is served where it was asked for, and a transaction of
// the other region's slots goes over the border in one hop, without a word to the client. Where the decision is durable they say in a
// branch header.
func TestDTMsClientsMayAskAnyRegion(t *testing.T) {
	t.Parallel()
	regions, arb := regionPair(t)
	s := openShop(t)
	other := map[string]string{"east": "west", "west": "east"}
	for r, p := range regions {
		far := dtmClients(t, regions[other[r]])
		for i, c := range dtmClients(t, p) {
			for range 8 {
				if gid := c.newGid(); slot.Of(gid)%2 != map[string]int{"east": 0, "west": 1}[r] {
					t.Fatalf("%s in %s: newGid gave %q of slot %d, which is %s's", c.name, r, gid, slot.Of(gid), other[r])
				}
			}
			gid := far[i].newGid()
			if err := c.pay(gid, s.url, nil); err != nil {
				t.Fatalf("%s in %s, for a slot of %s: %v", c.name, r, other[r], err)
			}
			eventually(t, c.name+" is confirmed", func() bool { return s.confirmed(gid) })
			if regions[r].runner.LocalSlots()(slot.Of(gid)) || !regions[other[r]].runner.LocalSlots()(slot.Of(gid)) {
				t.Errorf("slot %d is not held in %s", slot.Of(gid), other[r])
			}
		}
	}
	durable(t, regions["east"], arb, s, map[string]bool{"": false, "regional": false, "global": true})
	if err := dtmClients(t, regions["east"])[0].pay("odd-word", s.url, map[string]string{"Lockstep-Durability": "galactic"}); err == nil || !strings.Contains(err.Error(), "neither regional nor global") {
		t.Errorf("an unknown word: %v", err)
	}
}

// TestADeploymentsDefaultDurabilityIsOverruledByTheHeader: --durability global stands for those who do not say.
func TestADeploymentsDefaultDurabilityIsOverruledByTheHeader(t *testing.T) {
	t.Parallel()
	regions, arb := regionPair(t, "--durability=global")
	durable(t, regions["east"], arb, openShop(t), map[string]bool{"": true, "regional": false, "global": true})
}

// durable pays with each word for the durability, and looks whether the decision is in the arbiter, where it stays while the shop is shut.
func durable(t *testing.T, p *process, arb *arbiter.Arbiter, s *shop, inArbiter map[string]bool) {
	t.Helper()
	s.mu.Lock()
	s.shut = true
	s.mu.Unlock()
	looks := func(name, gid, word string, want bool) {
		t.Helper()
		eventually(t, "the shop is asked to confirm", func() bool { return s.confirmed(gid) }) // not before the decision is durable
		stands, err := arb.Decisions(t.Context(), slot.Of(gid))
		if err != nil || slices.Contains(stands, gid) != want {
			t.Errorf("%s, durability %q: the arbiter has decisions of %v (%v), want this one there: %v", name, word, stands, err, want)
		}
	}
	clients := dtmClients(t, p)
	for _, c := range clients {
		for word, want := range inArbiter {
			headers := map[string]string{"lockstep-durability": word}
			if word == "" {
				headers = nil
			}
			gid := c.newGid()
			if err := c.pay(gid, s.url, headers); err != nil {
				t.Fatalf("%s, durability %q: %v", c.name, word, err)
			}
			looks(c.name, gid, word, want)
		}
	}
	native, err := client.Dial(p.addr.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer native.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for word, want := range inArbiter {
		tx := client.Tx{Gid: clients[0].newGid(), Branches: []client.Branch{{ID: "01", Confirm: s.url, Cancel: s.url, Payload: []byte("{}")}}}
		tx.Options.Durability = map[string]client.Durability{"regional": client.Regional, "global": client.Global}[word]
		if _, err := native.Begin(ctx, tx); err != nil {
			t.Fatal(err)
		}
		if _, err := native.Commit(ctx, tx.Gid, client.Decided); err != nil {
			t.Fatal(err)
		}
		looks("native", tx.Gid, word, want)
	}
}
