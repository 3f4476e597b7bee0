package report

import (
	"math"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

// outage has one attempt a second in each region. The fault lasts from second 2 to 4. East fails until 5, and west only in second 3.
func outage() availability.Trace {
	t := availability.Trace{Windows: []check.Window{{Fault: "kill east", Injected: 2e9, Healed: 4e9}}, Marks: []history.Mark{
		{Kind: history.MarkMove, Text: "failover <script>", Start: 3e9, End: 4e9}, {Kind: history.MarkDrift, Text: "1 found: D5", Start: 12e9, End: 12e9}}}
	for second := range int64(8) {
		for region, fails := range map[string]bool{"east": second >= 2 && second < 5, "west": second == 3} {
			op := history.Op{Region: region, Start: second * 1e9, End: second*1e9 + (second+1)*10e6, Outcome: history.OK, Value: history.Committed}
			if fails {
				op.Outcome, op.Value = history.Unknown, history.None
			}
			t.Ops = append(t.Ops, op)
		}
	}
	return t
}

// reportsOf returns a trace's page, followed by its console output.
func reportsOf(t *testing.T, trace availability.Trace) string {
	t.Helper()
	result := scenario.Result{ID: "kill", Ops: 20}
	result.Measure(trace)
	var out strings.Builder
	if err := (&Run{Scenarios: []scenario.Result{result}}).HTML(&out); err != nil {
		t.Fatal(err)
	}
	One(&out, &result)
	return out.String()
}

func TestAvailabilityComesFromTheAttempts(t *testing.T) {
	page := strings.NewReplacer(`</td><td class="number">`, "|", "</td><td>", "|").Replace(reportsOf(t, outage()))
	for _, want := range []string{"4 of 4 before, 1 of 4 during, 7 of 8 after", "2.0 decisions a second before, 2 after (within 2.0 s",
		"during|east|2|0|0|0.0 %|no answer", "during|west|2|1|0|50.0 %|30 ms, 30 ms"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestUnmeasuredFiguresAreLeftOut(t *testing.T) {
	unhealed := outage()
	unhealed.Windows[0].Healed = 0
	for page, unmeasured := range map[string][]string{
		reportsOf(t, availability.Trace{}): {"a second before", "of the healing", "in flight", "times slower", "<svg"},
		reportsOf(t, unhealed):             {"0 after", "<td>after", "of the healing"},
	} {
		for _, text := range unmeasured {
			if strings.Contains(page, text) {
				t.Errorf("the report says %q", text)
			}
		}
	}
}

func TestLatencyAndMarksShareTheBarsClock(t *testing.T) {
	svg := chartOf(t, reportsOf(t, outage()), "kill")
	if mark, bar := attribute(t, svg, `<rect class="event move"[^>]*>`, "x"), attribute(t, svg, `<rect class="bar unknown" data-second="3"[^>]*>`, "x"); math.Abs(mark-bar) > 0.01 {
		t.Errorf("the failover is at %v, and its second at %v", mark, bar)
	}
	if x := attribute(t, svg, `<rect class="event drift"[^>]*>`, "x"); x > chartRight {
		t.Errorf("a finding after the load is outside the plot, at %v", x)
	}
	if quick, slow := attribute(t, svg, `<circle data-second="0"[^>]*>`, "cy"), attribute(t, svg, `<circle data-second="7"[^>]*>`, "cy"); slow >= quick {
		t.Errorf("80 ms is at %v, which is not above 10 ms at %v", slow, quick)
	}
	if strings.Contains(svg, `<circle data-second="3"`) {
		t.Error("a second without answers has a latency")
	}
	if strings.Contains(svg, "<script") || !strings.Contains(svg, "failover &lt;script&gt;") {
		t.Error("a mark is not shown as text")
	}
}
