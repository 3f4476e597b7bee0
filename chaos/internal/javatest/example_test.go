//go:build servers && infra

package javatest

import (
	"bytes"
	"crypto/tls"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	chaosproc "github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

const (
	startLimit = 3 * time.Minute
	quickJVM   = "-XX:TieredStopAtLevel=1"
)

func TestExampleHasAtMost100Lines(t *testing.T) {
	lines := 0
	must(t, filepath.WalkDir(project+"/example/src", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		lines += bytes.Count(text, []byte("\n"))
		return err
	}))
	if lines == 0 || lines > 100 {
		t.Errorf("the example has %d lines", lines)
	}
}

// buildOutside builds a copy of the example, and returns a directory with the application's jar and its libraries in lib.
func buildOutside(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.CopyFS(filepath.Join(dir, "src"), os.DirFS(project+"/example/src")))
	pom, err := os.ReadFile(project + "/example/pom.xml")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "pom.xml"), pom, 0o600))
	t.Setenv("MAVEN_OPTS", os.Getenv("MAVEN_OPTS")+" "+quickJVM)
	run(t, dir, "mvn", "-B", "-q", "package")
	run(t, dir, "java", quickJVM, "-Djarmode=tools", "-jar", "target/account-service.jar", "extract", "--destination", "app")
	return filepath.Join(dir, "app")
}

func TestExample(t *testing.T) {
	bin, err := build.Programs("")
	must(t, err)
	addrs, err := local.FreeAddrs(6)
	must(t, err)
	address, schema := database(t, "LOCKSTEP_TEST_MYSQL_URL")
	jdbc, err := chaosproc.JDBCURL(address)
	must(t, err)
	ca := issue(t, nil, "CA")
	server, coordinator := issue(t, ca, "accounts"), issue(t, ca, "lockstep")

	app, service := buildOutside(t), "https://"+addrs[0]
	must(t, start(t, "java", quickJVM, "-jar", filepath.Join(app, "account-service.jar"), "--server.port="+strings.Split(addrs[0], ":")[1],
		"--spring.datasource.url="+jdbc, "--lockstep.participant.schema="+schema, "--lockstep.participant.coordinators=lockstep,OU=admin",
		"--lockstep.participant.clients=shop", "--lockstep.participant.authenticate-tries=true", "--server.ssl.client-auth=want",
		"--server.ssl.certificate="+server.cert, "--server.ssl.certificate-private-key="+server.key, "--server.ssl.trust-certificate="+ca.cert,
	).AwaitTCP(t.Context(), addrs[0], startLimit))
	for _, account := range []string{"alice", "test"} {
		request(t, ca.client(), service+"/accounts", `{"account":"`+account+`","amount":1000}`)
	}

	t.Run("passes the conformance check", func(t *testing.T) {
		other := issue(t, ca, "lockstep", "viewer")
		for _, name := range []string{"debit", "credit"} {
			out := run(t, "", filepath.Join(bin, "lockstep-participants"), "check", "--url", service+"/"+name, "--state-url", service+"/balances",
				"--payload", `{"account":"test","amount":1}`, "--refused", `{"account":"nobody","amount":1}`,
				"--ca", ca.cert, "--cert", coordinator.cert, "--key", coordinator.key, "--other-cert", other.cert, "--other-key", other.key)
			t.Log(name, out[strings.LastIndex(out, "\n\n"):])
		}
	})

	t.Run("authorizes callers", func(t *testing.T) {
		const try = "/debit/try?gid=g&branch_id=1&op=try&trans_type=tcc"
		for caller, c := range map[string]struct {
			certificates []tls.Certificate
			try, probe   int
		}{
			"anonymous": {nil, 401, 401},
			"unlisted":  {[]tls.Certificate{issue(t, ca, "stranger").pair}, 403, 403},
			"client":    {[]tls.Certificate{issue(t, ca, "shop", "application").pair}, 400, 403}, // 400: admitted, but without a payload
			"operator":  {[]tls.Certificate{issue(t, ca, "ann", "staff", "admin").pair}, 400, 200},
		} {
			for path, want := range map[string]int{try: c.try, "/lockstep/probe": c.probe, "/x/../lockstep/%70robe": c.probe} {
				response, err := ca.client(c.certificates...).Get(service + path)
				must(t, err)
				must(t, response.Body.Close())
				if response.StatusCode != want {
					t.Errorf("%s at %s: got %d, want %d", caller, path, response.StatusCode, want)
				}
			}
		}
	})

	t.Run("pays a Go participant", func(t *testing.T) {
		// The Go SDK must accept the barrier tables that the starter has created.
		wallet := "http://" + addrs[1]
		for _, command := range []local.Command{
			local.Participants("wallet", address, addrs[1]).With("--barrier-schema", schema),
			local.Embedded("data", local.Addresses{HTTP: addrs[2], GRPC: addrs[3], Admin: addrs[4]}).
				With("--branch-ca", ca.cert, "--branch-cert", coordinator.cert, "--branch-key", coordinator.key),
		} {
			must(t, start(t, filepath.Join(bin, command.Program), command.Args...).AwaitHTTP(t.Context(), command.Ready, startLimit))
		}
		request(t, http.DefaultClient, wallet+"/accounts", `{"id":"shop","balance":0,"currency":"CNY"}`)

		down := "http://" + addrs[5]
		out := run(t, "", "java", quickJVM, "-cp", filepath.Join(app, "lib", "*"), project+"/src/test/java/Pay.java", down, "http://"+addrs[2], service+"/debit", wallet+"/wallet/receive")
		if !strings.Contains(out, "first:300 COMMITTED\nfirst:300 COMMITTED\nfirst:301 already_exists\nsecond:5000 ABORTED\n") {
			t.Error(out)
		}
		for _, want := range []string{"Refusal[branchId=debit, code=, message=invalid amount, unknown account or insufficient funds] refused",
			"Refusal[branchId=invalid, code=invalid_argument, message=payload.amount: ", "true BranchResult[id=valid", `result={"dtm_result":"SUCCESS"}`} {
			if !strings.Contains(out, want) {
				t.Errorf("%s lacks %s", out, want)
			}
		}
		balances := request(t, ca.client(), service+"/balances", "") + request(t, http.DefaultClient, wallet+"/balances", "")
		for _, want := range []string{`"alice":700`, `"total:held":0`, `"shop":300`} {
			if !strings.Contains(strings.ReplaceAll(balances, " ", ""), want) {
				t.Errorf("%s lacks %s", balances, want)
			}
		}
	})
}
