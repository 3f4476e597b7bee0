package e2e

import (
	"net/http"
	"regexp"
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
