package e2e

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// submitSaga returns the status of a DTM saga, which cannot have global durability.
func (c *coordinator) submitSaga(gid string) int {
	c.t.Helper()
	response, err := http.Post("http://"+c.addr.HTTP+"/api/dtmsvr/submit", "application/json", strings.NewReader(`{"gid":"`+gid+`","trans_type":"saga"}`))
	noError(c.t, err)
	noError(c.t, response.Body.Close())
	return response.StatusCode
}

func TestAFailoverLosesOnlyTheBoundedWindowAndNamesAllOfIt(t *testing.T) {
	t.Parallel()
	bounded := func() []string {
		return []string{"--embedded", "--data-dir", t.TempDir(), "--max-unreplicated-age", "5s", "--ready-without-kafka"}
	}
	p := newPaymentRegions(t, deployOn(t, regionNames, nil, map[string][]string{"east": bounded(), "west": bounded()}, nil, func(*deployment) {}))
	east, serial := p.coord["east"], 0
	sagaIn := func(region, at string) int {
		serial++
		return p.coord[region].submitSaga("{" + at + "}saga-" + strconv.Itoa(serial))
	}
	p.payIn("east", "replicated", 100)
	p.awaitSpent(100)
	p.awaitReplicated("east")

	p.broker["east"].kill()
	lostAt := time.Now()
	p.payIn("east", "within the bound", 200)
	eventually(t, time.Minute, "the bound is exceeded", func() bool { return strings.Contains(east.get("/v1/region/status"), `"lagging"`) })
	for _, c := range p.coord { // Neither restart may reset the age.
		c.kill()
		c.restart()
	}
	if status := sagaIn("east", p.buyer); status != http.StatusServiceUnavailable {
		t.Errorf("a saga beyond the bound got %d", status)
	}
	p.payIn("east", "within the bound", 200)
	p.payIn("east", "beyond the bound", 400)
	p.awaitOutput("region status", true, "--max-unreplicated-age is 5s")

	// The bound has passed since the lost payment, so a window that started at west's restart would omit it.
	p.coord["west"].kill()
	p.coord["west"].restart()
	eventually(t, time.Minute, "west hears east", func() bool { return !strings.Contains(p.coord["west"].get("/v1/region/status"), `"heard_ms":-1`) })
	p.lose("east")
	p.failOver("east", "west")
	p.awaitSpent(500, "west")

	text := runCLI(t, 0, "", "region", "settle", "--from", "east", "--why", "test", "--dry-run", "--context", p.file)
	window := regexp.MustCompile(`LOST WINDOW: from about (\S+) until`).FindStringSubmatch(text)
	if window == nil || window[1] > lostAt.UTC().Format(time.RFC3339) || window[1] < lostAt.Add(-time.Minute).UTC().Format(time.RFC3339) {
		t.Errorf("a payment at %v was lost, but the window is: %s", lostAt.UTC(), text)
	}
	if status := sagaIn("west", p.accounts.west[0]); status != http.StatusOK {
		t.Errorf("a saga in west, whose only peer is failed over, got %d", status)
	}
	if age := p.coord["west"].metric("lockstep_unreplicated_age_seconds"); age != 0 {
		t.Errorf("west counts %v s of lag for a failed-over region", age)
	}
}

func TestARestartWithoutTheArbiterDoesNotStopTheOtherRegion(t *testing.T) {
	t.Parallel()
	bounded := []string{"--embedded", "--data-dir", t.TempDir(), "--max-unreplicated-age", "5s"}
	d := deployOn(t, regionNames, nil, map[string][]string{"west": bounded}, nil, func(*deployment) {})
	d.region(0, "", d.move("handover", "east", "west")...)
	d.awaitOutput("region verify", true)
	east, west, serial := d.coord["east"], d.coord["west"], 0
	accounts := slices.Concat(d.accounts.moving[:2], d.accounts.west)
	pays := func() bool {
		serial++
		return west.submitSaga("{"+accounts[serial%len(accounts)]+"}saga-"+strconv.Itoa(serial)) == http.StatusOK
	}
	eventually(t, time.Minute, "east has stored the seals", func() bool { return strings.Contains(east.log(), "stored the seals") })
	d.arbiterOff()
	east.kill()
	eventually(t, time.Minute, "west exceeds its bound", func() bool { return !pays() })
	d.awaitOutput("region status --timeout 2s", false, "Every new payment in west gets 503", "lockstep region lift-bound west")
	for _, period := range []string{"1h", "0"} {
		d.region(0, "", "lift-bound", "west", "--for", period, "--reason", "INC-3")
		if got := pays(); got != (period != "0") {
			t.Errorf("after a lift for %s, west pays: %v", period, got)
		}
	}
	east.launch(filepath.Join(east.dir, "addr.json"))
	eventually(t, time.Minute, "east has received west's events", pays)
	if ready := east.get("/readyz"); !strings.Contains(ready, "waiting for the arbiter") {
		t.Errorf("east says %q", ready)
	}
	d.arbiterOn()
	d.awaitOutput("region verify", true)
}
