//go:build servers

package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

// startPrometheus runs the shipped rules against a deployment. It returns a function that lists the pending and firing alerts.
func (d *deployment) startPrometheus() func() string {
	t := d.t
	rules, err := filepath.Abs("../../deploy/monitoring/alerts.yaml")
	noError(t, err)
	config, address := filepath.Join(d.dir, "prometheus.yaml"), freeAddrs(t, 1)[0]
	noError(t, os.WriteFile(config, fmt.Appendf(nil, `
global: {scrape_interval: 5s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
  - job_name: lockstep
    static_configs: [{targets: [%q], labels: {region: east}}, {targets: [%q], labels: {region: west}}]
`, rules, d.coord["east"].addr.Admin, d.coord["west"].addr.Admin), 0o600))
	startChild(t, filepath.Join(d.dir, "prometheus.log"), filepath.Join(testtools.Debian(t, "prometheus"), "usr/bin/prometheus"),
		"--config.file="+config, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+address)
	return func() string {
		resp, err := http.Get("http://" + address + "/api/v1/alerts")
		if err != nil {
			return err.Error()
		}
		return readAll(t, resp)
	}
}

func TestEachStoppedComponentIsNamedInStatusConsoleMetricsAndAlerts(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	t.Parallel()
	stores := newRegion(t)
	journal, err := url.Parse(stores.journal)
	noError(t, err)
	link, err := netproxy.Open(netproxy.Route{Name: "journal", Listen: freeAddrs(t, 1)[0], To: journal.Host})
	noError(t, err)
	t.Cleanup(func() { noError(t, link.Close()) })
	journal.Host = link.Addr()
	d := deployOn(t, regionNames, nil, map[string][]string{"east": {"--etcd-endpoints", stores.endpoints, "--journal-url", journal.String()}}, nil, func(*deployment) {})
	d.reconfigure("--drift-scan-interval=2s")
	alerts, b := d.startPrometheus(), newBrowser(t, newControlAPI(t, d.coord["west"]).base)

	kill := func(children ...*child) func() func() {
		return func() func() {
			for _, c := range children {
				c.kill()
			}
			return func() {
				for i, c := range children {
					children[i] = startChild(t, c.log, c.cmd.Path, c.cmd.Args[1:]...)
				}
			}
		}
	}
	killBroker, killWallet := kill(d.broker["east"]), kill(d.purse["east"])
	for _, row := range []struct {
		kind health.Kind
		// named is in the status and the console. gauge is east's, and falls from 1 to 0.
		named, gauge string
		stop         func() (restart func())
	}{
		{health.Participant, "wallet in east is failing", `lockstep_participant_up{participant="wallet"}`, killWallet},
		{health.Kafka, "afka in east is failing", `lockstep_dependency_up{dependency="kafka"}`, killBroker},
		{health.Journal, "ournal in east is failing", `lockstep_dependency_up{dependency="journal"}`, func() func() { noError(t, link.Cut(netproxy.Refuse)); return link.Heal }},
		{health.Etcd, "tcd in east is failing", `lockstep_dependency_up{dependency="etcd"}`, kill(stores.etcd.members...)},
		{health.ArbiterMember, "member " + d.at[2] + " is failing", fmt.Sprintf(`lockstep_arbiter_member_up{member=%q}`, d.at[2]), kill(d.members[2])},
		{health.Arbiter, "rbiter is failing", fmt.Sprintf(`lockstep_arbiter_member_up{member=%q}`, d.at[2]), kill(d.members[:2]...)},
		{health.Region, "east does not answer", "", func() func() { d.coord["east"].kill(); return d.coord["east"].restart }},
	} {
		t.Log("stopping", row.kind)
		impact := health.Impacts[row.kind]
		b.see("Nothing needs action")
		d.awaitGauge("east", cmp.Or(row.gauge, "lockstep_ready"), 1, 1)
		eventually(t, time.Minute, impact.Alert+" is inactive", func() bool { return !strings.Contains(alerts(), impact.Alert) })

		stoppedAt := time.Now()
		restart := row.stop()
		if row.kind != health.Arbiter {
			out := runCLI(t, 0, "", "region", "status", "--context", d.file)
			if mayBeRestarting := time.Since(stoppedAt) < 10*time.Second; mayBeRestarting && strings.Contains(out, "CRITICAL") {
				t.Errorf("a restart would be critical:\n%s", out)
			}
		}
		d.awaitOutput("region status", row.kind != health.Arbiter, row.named, impact.Effect, impact.Runbook)
		b.see(row.named, impact.Effect, "participant wallet: up")
		b.until(`scope.querySelector(%q)`, `.notice a[href="manual/`+impact.Runbook+`"]`)
		b.until(`scope.querySelectorAll(".region.bad").length === (%t ? 1 : 0)`, strings.Contains(row.named, "east"))
		if row.kind == health.Participant {
			b.until(`scope.querySelector(".notice details.consequences:not([open]) li")`)
		}
		b.screenshot("down-" + string(row.kind))
		if row.gauge != "" { // A dead region's metric is Prometheus's own up.
			d.awaitGauge("east", row.gauge, 0, 0)
		}
		eventually(t, time.Minute, impact.Alert+" is active", func() bool { return strings.Contains(alerts(), impact.Alert) })
		if row.kind == health.ArbiterMember {
			d.awaitOutput("region preflight --from east --to west", true, "warn arbiter member "+d.at[2])
		}
		if row.kind == health.Region {
			b.see("Only its coordinators seem down")
			broker, wallet := killBroker(), killWallet()
			b.see("The whole region seems down")
			broker()
			wallet()
		}
		restart()
	}
	b.see("Nothing needs action")
	perform(b, chromedp.EmulateViewport(700, 900))
	b.until(`scope.querySelector("aside").offsetHeight < 110`)
	b.screenshot("narrow")
}

func TestARegionsColourFollowsItsClients(t *testing.T) {
	t.Parallel()
	b := newBrowser(t, newControlAPI(t, embedded(t)).base)
	perform(b, chromedp.Evaluate[bool](`Boolean(import(new URL("health.js", document.querySelector("script[type=module]").src)).then(({regionHealth}) => {
		window.tones = [true, false].map((failing) => regionHealth({status: {}, components: [{up: true}], clients: {requests: 4, failed: 3, failing}}).tone).join()
	}))`))
	b.until(`window.tones !== undefined`)
	if got := perform(b, chromedp.Evaluate[string](`window.tones`)); got != "bad,good" {
		t.Errorf("with failing and recovered clients, the tones are %s", got)
	}
}

func TestTheConsoleListsAPathWhoseRequestsAllWait(t *testing.T) {
	t.Parallel()
	b := newBrowser(t, newControlAPI(t, embedded(t)).base)
	perform(b, chromedp.Evaluate[bool](`Boolean(import(new URL("health.js", document.querySelector("script[type=module]").src)).then(({pathTable}) => {
		const path = {kind: "clients", entry: "east", home: "west", succeeded: 0, failed: 0, waiting: 7}
		const cells = pathTable({regions: [{status: {paths: [path]}}]}).querySelectorAll?.("th, td") ?? []
		window.pathCells = [...cells].map((cell) => cell.textContent).join("|")
	}))`))
	b.until(`window.pathCells !== undefined`)
	want := "Succeeded|Failed or stalled|Waiting for recovery|clients|east|west|–|0|0|7"
	if got := perform(b, chromedp.Evaluate[string](`window.pathCells`)); !strings.HasSuffix(got, want) {
		t.Errorf("the table of paths has the cells %q, want %q at the end", got, want)
	}
}
