//go:build infra

package deploytest

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// shellBlock returns the first shell example of the manual that contains a text.
func shellBlock(t *testing.T, page, text string) string {
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(read(t, source(t, page)), -1) {
		if strings.Contains(block[1], text) {
			return block[1]
		}
	}
	t.Fatalf("%s has no example with %q", page, text)
	return ""
}

// walkThrough runs the manual's payment and refund against two regions.
func walkThrough(t *testing.T, east, west string, curlFlags ...string) {
	t.Helper()
	_, steps, _ := strings.Cut(shellBlock(t, "docs/payments.md", "/refunds"), "\n") // The first line has the addresses.
	const prelude = `set -eo pipefail; EAST=$1 WEST=$2; shift 2; flags=("$@")
curl() { command curl -sS --fail --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused -H 'Prefer: wait=30' "${flags[@]}" "$@"; }
curl $EAST/readyz; curl $WEST/readyz
`
	out, err := try(exec.CommandContext(t.Context(), "bash", append([]string{"-c", prelude + steps + "curl $EAST/v1/payments/$ID", "bash", east, west}, curlFlags...)...))
	must(t, err)
	contains(t, out, `"state":"paid"`, `"amount":300`, `"refunded":100`)
}

// payInPods follows the manual from the migration to a refund. Each region's second pod takes the requests.
func payInPods(t *testing.T, im image, ca issuer, pods []pod, cli container) {
	for _, p := range pods {
		migrate := p.container(t, p.spec.Init[0])
		user, err := url.Parse(p.files["payments"]["url"])
		must(t, err)
		migrate.args = append(migrate.args, "--grants-for", user.User.Username())
		db, err := sql.Open("pgx", p.files["payments-owner"]["url"])
		must(t, err)
		_, err = db.Exec(run(t, im.runc, im.command(t, migrate)...))
		must(t, errors.Join(err, db.Close()))
		start(t, im.runc, im.command(t, p.container(t, p.spec.Containers[0]))...)
	}

	secret := func(name string, units ...string) string {
		request := certificate{CommonName: name, Usages: []string{"client auth"}}
		request.Subject.Units = units
		dir := filepath.Join(t.TempDir(), "tls")
		for file, text := range ca.issue(t, request) {
			write(t, filepath.Join(dir, file), text)
		}
		return dir
	}
	cli.mounts = maps.Clone(cli.mounts)
	cli.mounts["/etc/lockstep/tls"] = secret("ann", "admin")
	for line := range strings.Lines(strings.ReplaceAll(shellBlock(t, "docs/install.md", "participant set"), "\\\n", "")) {
		if arguments, isCommand := strings.CutPrefix(line, "lockstep "); isCommand {
			cli.args = strings.Fields(strings.Replace(arguments, "regions.yaml", "/etc/lockstep/config/regions.yaml", 1))
			succeeds(t, im.runc, im.command(t, cli)...)
		}
	}

	client := secret("checkout", "treasury", "payments-admin") // The walk-through needs three of the example's rights.
	flags := []string{"--cacert", client + "/ca.crt", "--cert", client + "/tls.crt", "--key", client + "/tls.key"}
	var addresses []string
	for i, p := range pods {
		name := fmt.Sprintf("lockstep-payments.%s.svc.cluster.local", []string{"east", "west"}[i/2])
		probe := "https://" + p.ip + ":36800" + p.spec.Containers[0].Readiness.HTTP.Path
		eventually(t, func() error { _, err := send(ca.client(t, name, nil), probe, ""); return err }) // A kubelet has no certificate.
		eventually(t, func() error {
			_, err := send(ca.client(t, name, p.files["lockstep-servicemonitor-tls"]), "https://"+p.ip+":36800/metrics", "")
			return err
		})
		if i%2 == 1 {
			flags = append(flags, "--resolve", name+":36800:"+p.ip)
			addresses = append(addresses, "https://"+name+":36800")
		}
	}
	walkThrough(t, addresses[0], addresses[1], flags...)
}
