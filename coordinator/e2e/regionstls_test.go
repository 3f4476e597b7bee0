package e2e

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/internal/testproxy"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/localca"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// TestTwoRegionsOverTLS runs two regions as deploy/example has them: an arbiter, coordinators and participants behind certificates of
// a private CA, each of which asks for one. The operators' commands and a request of the other region's slot get through; without the
// regions file's keys the commands say which one is missing.
func TestTwoRegionsOverTLS(t *testing.T) {
	t.Parallel()
	d := newSecured(t)
	d.must("region", "init")
	for _, r := range regionNames {
		d.serve(r)
	}
	eventually(t, 30*time.Second, "both regions answer", func() bool {
		out, err := d.lockstep("region", "status")
		return err == nil && len(regexp.MustCompile(`(?m)^(east|west) +up `).FindAllString(out, -1)) == 2
	})
	d.must("participant", "set", "wallet", "--endpoint", "east="+d.wallet["east"]+",west="+d.wallet["west"], "--account-field", "account")

	// East is asked for a transaction of west's slot.
	var at string
	for i := 0; at == "" || slot.Of(at)%2 == 0; i++ {
		at = fmt.Sprint("acct", i)
	}
	pair, err := tls.LoadX509KeyPair(d.path("tls.crt"), d.path("tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	east, err := client.Dial(d.coord["east"].addr.GRPC, client.WithTLS(&tls.Config{MinVersion: tls.VersionTLS12, RootCAs: d.pool, Certificates: []tls.Certificate{pair}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { east.Close() })
	tx := client.Tx{Gid: "{" + at + "}forwarded", Branches: []client.Branch{walletBranch("pay", "pay", "alice", 5), walletBranch("receive", "receive", "bob", 5)}}
	if s := persist(t, 30*time.Second, func(ctx context.Context) (client.State, error) { return east.Execute(ctx, tx, client.Finished) }); !s.Committed() {
		t.Fatalf("%s: %s", s.GetPhase(), s.GetReason())
	}

	eventually(t, 20*time.Second, "the preflight is content", func() bool {
		_, err := d.lockstep("region", "preflight", "--from", "east", "--to", "west")
		return err == nil
	})
	if out := d.must("participant", "probe", "wallet"); !strings.Contains(out, "fenced") {
		t.Error(out)
	}
	eventually(t, 20*time.Second, "a look for drift sees the transaction in both regions, and both books", func() bool {
		out, err := d.lockstep("drift", "run", "--settle", "0s")
		if err != nil || strings.Contains(out, "NOT ") {
			t.Fatalf("%v\n%s", err, out)
		}
		return strings.Contains(out, " 1 transactions, 4 branches and 2 participant ledgers; 0 in flight;") && strings.Contains(out, " 0 findings")
	})
	for _, c := range []struct {
		without, key string
		args         []string
	}{
		{"admin-ca", "set admin-ca in the regions file", []string{"region", "preflight", "--from", "east", "--to", "west"}},
		{"admin-ca", "set admin-ca in the regions file", []string{"drift", "run"}},
		{"branch-ca", "set branch-ca in the regions file", []string{"participant", "probe", "wallet"}},
		{"branch-cert", "set branch-cert and branch-key in the regions file", []string{"participant", "probe", "wallet"}},
	} {
		d.write(c.without)
		if out, _ := d.lockstep(c.args...); !strings.Contains(out, c.key) {
			t.Errorf("without %s, lockstep %s:\n%s", c.without, strings.Join(c.args, " "), out)
		}
	}
}

// secured is a deployment behind TLS.
type secured struct {
	t      *testing.T
	dir    string
	ca     *x509.Certificate
	key    *ecdsa.PrivateKey
	pool   *x509.CertPool
	places string // what the regions file says beside the keys of TLS
	coord  map[string]*coordinator
	wallet map[string]string
}

func newSecured(t *testing.T) *secured {
	t.Helper()
	d := &secured{t: t, dir: t.TempDir(), pool: x509.NewCertPool(), coord: map[string]*coordinator{}, wallet: map[string]string{}}
	d.ca, d.key = d.issue("ca", "a private CA")
	d.pool.AddCert(d.ca)
	d.issue("tls", "ann")
	d.issue("arbiter", "arbiter")
	d.issue("wallet", "wallet")
	a := freeAddrs(t, 2+4*len(regionNames))
	startServer(t, d.path("arbiter.log"), local.Arbiter(d.path("arbiter"), local.Member{Name: "a", Client: a[0], Peer: a[1]}).
		With("--tls-cert", d.path("arbiter.crt"), "--tls-key", d.path("arbiter.key"), "--tls-ca", d.path("ca.crt")))
	d.places = fmt.Sprintf("arbiter: [%q]\nregions:\n", a[0])
	for i, r := range regionNames {
		p := a[2+4*i:]
		c := &coordinator{t: t, dir: t.TempDir()}
		c.addr.GRPC, c.addr.Admin, c.addr.HTTP = p[0], p[1], "127.0.0.1:0"
		t.Cleanup(c.kill)
		d.coord[r] = c
		d.places += fmt.Sprintf("  %s: {grpc: [%q], admin: [%q], kafka: [%q]}\n", r, p[0], "https://"+p[1], p[2])
		startServer(t, d.path("broker-"+r), local.Broker(d.path("b"+r), p[2]))
		d.openWallet(r, p[3])
	}
	d.write("")
	return d
}

func (d *secured) path(name string) string { return filepath.Join(d.dir, name) }

// issue makes a certificate for 127.0.0.1; the first is the CA.
func (d *secured) issue(file, name string) (*x509.Certificate, *ecdsa.PrivateKey) {
	d.t.Helper()
	template, ca := localca.Authority(name), (*localca.Credential)(nil)
	if d.ca != nil {
		template, ca = localca.Loopback(name), &localca.Credential{Pair: tls.Certificate{Leaf: d.ca, PrivateKey: d.key}}
	}
	issued, err := localca.Issue(ca, template)
	noError(d.t, err)
	noError(d.t, issued.Write(d.path(file+".crt"), d.path(file+".key")))
	return issued.Pair.Leaf, issued.Pair.PrivateKey.(*ecdsa.PrivateKey)
}

// write writes the regions file, but for a key and what belongs to it.
func (d *secured) write(without string) {
	d.t.Helper()
	text := d.places
	for _, of := range []string{"arbiter", "admin", "branch"} {
		if without != of+"-ca" {
			text += fmt.Sprintf("%s-ca: %s\n", of, d.path("ca.crt"))
		}
		if without != of+"-cert" {
			text += fmt.Sprintf("%[1]s-cert: %[2]s\n%[1]s-key: %[3]s\n", of, d.path("tls.crt"), d.path("tls.key"))
		}
	}
	if err := os.WriteFile(d.path("regions.yaml"), []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

// openWallet starts a region's wallets, with alice and bob, behind a proxy that speaks TLS for them.
func (d *secured) openWallet(region, addr string) {
	d.t.Helper()
	shop, err := shopProgram()
	if err != nil {
		d.t.Fatal(err)
	}
	startChild(d.t, d.path("wallet-"+region), shop, "wallet", "--db", "sqlite:"+d.path(region+".db"), "--listen", addr)
	for _, id := range []string{"alice", "bob"} {
		eventually(d.t, 20*time.Second, "the wallets are served", func() bool {
			code, _, err := branchCall("http://"+addr+"/accounts", "", "", "", fmt.Appendf(nil, `{"id":%q,"balance":100}`, id), nil)
			return err == nil && code == 200
		})
	}
	pair, err := tls.LoadX509KeyPair(d.path("wallet.crt"), d.path("wallet.key"))
	if err != nil {
		d.t.Fatal(err)
	}
	srv := httptest.NewUnstartedServer(testproxy.Buffered(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})))
	srv.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientCAs: d.pool, ClientAuth: tls.RequireAndVerifyClientCert}
	srv.Config.ErrorLog = log.New(io.Discard, "", 0) // who has no certificate is refused on purpose
	srv.StartTLS()
	d.t.Cleanup(srv.Close)
	d.wallet[region] = srv.URL
}

// serve starts a region's coordinator. The certificates of all have one CommonName: by it they let one another in.
func (d *secured) serve(region string) {
	d.t.Helper()
	d.issue(region, "lockstep")
	ca, cert, key := d.path("ca.crt"), d.path(region+".crt"), d.path(region+".key")
	c := d.coord[region]
	c.args = []string{"--embedded", "--data-dir", d.t.TempDir(), "--region", region, "--regions-file", d.path("regions.yaml"), "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca,
		"--branch-ca", ca, "--branch-cert", cert, "--branch-key", key}
	c.launch(filepath.Join(c.dir, "addr.json"))
	d.t.Cleanup(func() {
		if d.t.Failed() {
			d.t.Logf("%s's coordinator:\n%s", region, tail(c.log()))
		}
	})
}

// lockstep runs a command of the operators.
func (d *secured) lockstep(args ...string) (string, error) {
	out, err := exec.Command(program, append(args, "--context", d.path("regions.yaml"))...).CombinedOutput()
	return string(out), err
}

func (d *secured) must(args ...string) string {
	d.t.Helper()
	var out string
	var err error
	for until := time.Now().Add(20 * time.Second); time.Now().Before(until); time.Sleep(50 * time.Millisecond) { // what it asks may be starting
		if out, err = d.lockstep(args...); err == nil {
			return out
		}
	}
	d.t.Fatalf("lockstep %s: %v\n%s", strings.Join(args, " "), err, out)
	return ""
}
