package e2e

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// protectedShops is two regions whose payment services authenticate every caller. The callers' certificates come from
// a CA of their own, so that a test can replace it.
type protectedShops struct {
	*secured
	url map[string]string
}

func (d *protectedShops) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// newCallerCA makes a CA and returns it with its PEM certificate.
func (d *protectedShops) newCallerCA(name string) (*secured, string) {
	ca := &secured{t: d.t, dir: d.dir}
	ca.ca, ca.key = ca.issue(name, name)
	text, err := os.ReadFile(d.path(name + ".crt"))
	d.check(err)
	return ca, string(text)
}

func (d *protectedShops) put(file, text string) {
	d.check(os.WriteFile(d.path(file), []byte(text), 0o600))
}

func (d *protectedShops) issueCredentials(ca *secured) {
	ca.issue("branch", "lockstep")
	ca.issue("cli", "ann")
	ca.issue("app", "checkout")
	token, line := auth.NewToken(auth.RoleOperator, "payments")
	d.put("tokens", line+"\n")
	d.put("token", token+"\n")
}

func (d *protectedShops) as(file string) *http.Client {
	pair, err := tls.LoadX509KeyPair(d.path(file+".crt"), d.path(file+".key"))
	d.check(err)
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: d.pool, Certificates: []tls.Certificate{pair}}}}
	d.t.Cleanup(c.CloseIdleConnections)
	return c
}

// await repeats a request until its answer has the status and contains the text. A nil body makes it a GET.
func (d *protectedShops) await(c *http.Client, service, path string, body m, status int, text string) *tls.ConnectionState {
	d.t.Helper()
	method, last := http.MethodPost, ""
	raw, err := json.Marshal(body)
	if d.check(err); body == nil {
		method, raw = http.MethodGet, nil
	}
	for until := time.Now().Add(time.Minute); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		request, err := http.NewRequest(method, d.url[service]+path, strings.NewReader(string(raw)))
		d.check(err)
		response, err := c.Do(request)
		if err != nil {
			last = err.Error()
			continue
		}
		answer, err := io.ReadAll(response.Body)
		d.check(errors.Join(err, response.Body.Close()))
		if last = response.Status + " " + string(answer); response.StatusCode == status && strings.Contains(strings.ReplaceAll(last, " ", ""), text) {
			return response.TLS
		}
	}
	d.t.Fatalf("%s %s %v: %s, want %d %s\n%s", service, path, body, last, status, text, tail(d.coord["west"].log()))
	return nil
}

func (d *protectedShops) startService(name, region string, args ...string) {
	bin, err := shopProgram()
	d.check(err)
	address := freeAddrs(d.t, 1)[0]
	d.url[name] = "https://" + address
	startChild(d.t, d.path("shop-"+name), bin, append([]string{"serve", "--listen", address, "--db", "sqlite:" + d.t.TempDir(),
		"--tls-cert", d.path("shop.crt"), "--tls-key", d.path("shop.key"), "--tls-client-ca", d.path("callers.crt"), "--allow-coordinator", "lockstep,ann", "--allow-client", "checkout",
		"--coordinator", d.coord[region].addr.GRPC, "--coordinator-ca", d.path("ca.crt")}, args...)...)
}

func (d *protectedShops) start() {
	ca := d.path("ca.crt")
	d.write("branch-cert")
	regions, err := os.ReadFile(d.path("regions.yaml"))
	d.check(err)
	d.put("regions.yaml", fmt.Sprintf("%sbranch-cert: %s\nbranch-key: %s\n", regions, d.path("cli.crt"), d.path("cli.key")))
	d.must("region", "init")
	d.issue("coordinator", "lockstep")
	d.issue("shop", "payments")
	for region, c := range d.coord {
		c.args = []string{"--embedded", "--data-dir", d.t.TempDir(), "--region", region, "--regions-file", d.path("regions.yaml"), "--tokens", d.path("tokens"),
			"--tls-cert", d.path("coordinator.crt"), "--tls-key", d.path("coordinator.key"), "--tls-client-ca", ca,
			"--branch-ca", ca, "--branch-cert", d.path("branch.crt"), "--branch-key", d.path("branch.key")}
		c.launch(filepath.Join(c.dir, "addr.json"))
	}
	d.startService("east", "east", "--replicated", "--coordinator-cert", d.path("shop.crt"), "--coordinator-key", d.path("shop.key"))
	d.startService("west", "west", "--replicated", "--coordinator-token-file", d.path("token"))
	d.startService("single", "west", "--coordinator-token-file", d.path("token"))
	d.must("participant", "set", "payments", "--placement", "replicated", "--account-field", "account", "--endpoint", "east="+d.url["east"]+",west="+d.url["west"])
}

func TestProtectedParticipantsInTwoRegions(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two regions: make test-full runs this test")
	}
	t.Parallel()
	d := &protectedShops{newSecured(t), map[string]string{}}
	oldCA, oldPEM := d.newCallerCA("old")
	d.put("callers.crt", oldPEM)
	d.issueCredentials(oldCA)
	d.start()

	var homed [2]string // an id in east and an id in west
	for i := 0; homed[0] == "" || homed[1] == ""; i++ {
		id := fmt.Sprint("acct", i)
		homed[slot.Of(id)%2] = id
	}
	buyer, merchant, app := homed[0], homed[1], d.as("app")
	for _, service := range []string{"east", "single"} {
		for _, account := range []m{{"kind": "buyer", "id": buyer, "balance": 1000}, {"kind": "merchant", "id": merchant}, {"kind": "article", "id": merchant, "balance": 10}} {
			d.await(app, service, "/accounts", account, 204, "")
		}
	}
	d.await(app, "single", "/v1/payments", purchase("single", buyer, merchant, 100, 1), 200, "paid")
	spent := 0
	pay := func(regions ...string) {
		t.Helper()
		spent += 100
		for _, region := range regions {
			d.await(app, region, "/v1/payments", purchase(strconv.Itoa(spent), buyer, merchant, 100, 1), 200, "paid")
			d.await(app, region, "/state", nil, 200, fmt.Sprintf(`"spent":%d`, spent))
		}
	}
	slots := strconv.Itoa(slot.Of(buyer))
	pay("east", "west")
	d.must("region", "handover", "--from", "east", "--to", "west", "--slots", slots, "--max-lag", "5m")
	pay("west", "east")

	// Replace every key and the token. The coordinators' connections stay open.
	retired := d.as("branch")
	newCA, newPEM := d.newCallerCA("new")
	d.put("callers.crt", oldPEM+newPEM)
	d.issueCredentials(newCA)
	renewed, _ := d.issue("shop", "payments")
	app = d.as("app")
	for _, region := range regionNames {
		d.await(app, region, "/lockstep/probe", nil, 403, "")
		d.await(retired, region, "/lockstep/probe", nil, 200, "")
	}
	pay("east", "west")
	d.put("callers.crt", newPEM)
	for _, region := range regionNames {
		d.await(retired, region, "/lockstep/probe", nil, 401, "")
		eventually(t, time.Minute, "the service presents its new certificate", func() bool {
			return d.await(d.as("app"), region, "/healthz", nil, 200, "").PeerCertificates[0].Equal(renewed)
		})
	}
	pay("west", "east")
	d.must("region", "handover", "--from", "west", "--to", "east", "--slots", slots, "--max-lag", "5m")
	pay("east", "west")
	d.must("participant", "probe", "payments")
	if out := d.must("drift", "run", "--settle", "0s"); !strings.Contains(out, "2 participant ledgers") || !strings.Contains(out, " 0 findings") {
		t.Error(out)
	}

	d.coord["east"].kill()
	d.must("region", "failover", "--from", "east", "--to", "west", "--confirm-region", "east", "--plan", "any", "--at-risk", "allow", "--fenced-by", "power", "--slots", slots)
	pay("west")
}
