//go:build infra

package deploytest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

func prometheusTool(t *testing.T, name string) string {
	return filepath.Join(testtools.Debian(t, "prometheus"), "usr/bin", name)
}

func TestAlertRules(t *testing.T) {
	promtool := prometheusTool(t, "promtool")
	run(t, promtool, "check", "config", "--syntax-only", source(t, "deploy/monitoring/prometheus.yaml"))
	run(t, promtool, "check", "rules", source(t, "deploy/monitoring/alerts.yaml"))
	run(t, promtool, "test", "rules", source(t, "deploy/monitoring/alerts_test.yaml"))
}

type prometheus struct {
	t       *testing.T
	address string
}

// query returns the labels of an expression's series.
func (p prometheus) query(expr string) (labels []map[string]string) {
	var answer struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	text, err := send(http.DefaultClient, "http://"+p.address+"/api/v1/query?query="+url.QueryEscape(expr), "")
	must(p.t, err)
	must(p.t, json.Unmarshal([]byte(text), &answer))
	for _, series := range answer.Data.Result {
		labels = append(labels, series.Metric)
	}
	return labels
}

func (p prometheus) await(expr string) {
	p.t.Helper()
	eventually(p.t, func() error {
		if len(p.query(expr)) == 0 {
			return fmt.Errorf("%s has no data; the alerts are %v", expr, p.query("ALERTS"))
		}
		return nil
	})
}

// The shipped rules and dashboards run unchanged on a Prometheus that scrapes two regions.
func TestFaultsFireTheirAlerts(t *testing.T) {
	d, certs := newDeployment(t), t.TempDir()
	ca := write(t, certs+"/ca.crt", newIssuer(t).issue(t, certificate{})["ca.crt"])
	for _, r := range []*region{d.east, d.west} {
		d.serve(r, "--drift-scan=detect", "--drift-scan-interval=5s", "--branch-ca", ca)
	}
	p, rules := prometheus{t, freeAddr(t)}, source(t, "deploy/monitoring/alerts.yaml")
	start(t, prometheusTool(t, "prometheus"), "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+p.address, "--config.file="+write(t, certs+"/prometheus.yaml", fmt.Sprintf(`
global: {scrape_interval: 3s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
  - job_name: lockstep
    static_configs: [{targets: [%q], labels: {region: east}}, {targets: [%q], labels: {region: west}}]
  - job_name: lockstep-payments
    static_configs: [{targets: [%q], labels: {region: east}}, {targets: [%q], labels: {region: west}}]
`, rules, d.east.admin, d.west.admin, d.east.shop, d.west.shop)))
	request(t, "http://"+p.address+"/-/ready", "")

	// The healthy run lasts longer than the alerts of the faults below take to fire.
	openShop(t, "http://"+d.east.shop)
	for i := range 70 {
		request(t, "http://"+[]string{d.east.shop, d.west.shop}[i%2]+"/v1/payments", order(i))
		time.Sleep(time.Second)
	}
	p.await("absent(ALERTS)")
	if fired := p.query(`count_over_time(ALERTS{alertstate="firing"}[1h])`); len(fired) > 0 {
		t.Errorf("the healthy run fired %v", fired)
	}
	checkQueries(t, p)
	checkMetrics(t, "http://"+d.east.admin+"/metrics")
	checkMetrics(t, "http://"+d.east.shop+"/metrics")

	chaos := program(t, "lockstep-chaos")
	fires := func(selector string) { t.Helper(); p.await(`ALERTS{alertstate="firing", ` + selector + `}`) }
	run(t, chaos, "cut", "--control", d.control)
	fires(`alertname="LockstepRegionUnreachable", region="east", origin="west"`)
	run(t, chaos, "heal", "--control", d.control)
	p.await("absent(ALERTS)")

	d.east.broker.Kill()
	fires(`alertname="LockstepKafkaDown", region="east"`)
	d.startBroker(d.east)
	p.await("absent(ALERTS)")

	databases, err := filepath.Glob(d.east.dir + "/shop/merchant.db")
	if err != nil || len(databases) != 1 {
		t.Fatalf("the payment service's databases are %v: %v", databases, err)
	}
	contains(t, run(t, chaos, "poke", "--db", "sqlite:"+databases[0], "--sql", `UPDATE shop_account SET state = replace(state, '"spent":21000', '"spent":20000') WHERE id = 'buyer:{alice}'`), "1 rows changed")
	fires(`alertname="LockstepDriftFound"`)
}

// checkQueries requires data for every panel, and for every metric that a rule uses.
func checkQueries(t *testing.T, p prometheus) {
	files, err := filepath.Glob(source(t, "deploy/monitoring/dashboards/*.json"))
	must(t, err)
	var queries []string
	for _, file := range files {
		var dashboard struct {
			Panels []struct{ Targets []struct{ Expr string } }
		}
		must(t, json.Unmarshal([]byte(read(t, file)), &dashboard))
		for _, panel := range dashboard.Panels {
			for _, target := range panel.Targets {
				queries = append(queries, strings.NewReplacer("$region", ".*", "$__rate_interval", "1m").Replace(target.Expr))
			}
		}
	}
	if len(queries) == 0 {
		t.Error("the dashboards have no queries")
	}
	for _, query := range append(queries, regexp.MustCompile(`lockstep_\w+`).FindAllString(read(t, source(t, "deploy/monitoring/alerts.yaml")), -1)...) {
		// These need several etcd clusters, a participant with TLS, or a channel. Package e2e, the chart's test and package payments cover them.
		testedElsewhere := query == "lockstep_etcd_cluster_up" || query == "lockstep_participant_certificate_expiry_timestamp_seconds" ||
			strings.Contains(query, "lockstep_payment_channel_")
		if len(p.query(query)) == 0 && !testedElsewhere {
			t.Errorf("%s has no data", query)
		}
	}
}

// checkMetrics requires that Lockstep's metrics pass promtool's lint and are documented.
func checkMetrics(t *testing.T, address string) {
	text, reference := request(t, address, ""), read(t, source(t, "docs/reference/metrics.md"))
	lint := exec.CommandContext(t.Context(), prometheusTool(t, "promtool"), "check", "metrics")
	lint.Stdin = strings.NewReader(strings.Join(regexp.MustCompile(`(?m)^(# \w+ )?lockstep_.*\n`).FindAllString(text, -1), ""))
	if _, err := try(lint); err != nil {
		t.Error(err)
	}
	for _, m := range regexp.MustCompile(`# TYPE (lockstep_\w+) (\w+)`).FindAllStringSubmatch(text, -1) {
		if !strings.Contains(reference, "| `"+m[1]+"` | "+m[2]+" |") {
			t.Errorf("docs/reference/metrics.md lacks the %s %s", m[2], m[1])
		}
	}
}
