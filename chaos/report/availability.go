package report

import (
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

// Clients describes a scenario's load in one line. It leaves out the figures that the scenario has not measured, and may be empty.
func Clients(s *scenario.Result) string {
	var parts, phases []string
	for _, p := range s.Availability {
		if p.Region == "" {
			phases = append(phases, fmt.Sprintf("%d of %d %s", p.Answered(), p.Attempts, p.Name))
		}
	}
	if len(phases) > 0 {
		parts = append(parts, "attempts answered: "+strings.Join(phases, ", ")+" the faults")
	} else if s.Ops > 0 {
		parts = append(parts, fmt.Sprintf("%d operations, %d unknown", s.Ops, s.Unknown))
		if s.InFlight > 0 {
			parts[0] += fmt.Sprintf(", %d in flight at the injection", s.InFlight)
		}
	}
	if s.Rate > 0 {
		rates := fmt.Sprintf("%.1f decisions a second before", s.Rate)
		if s.RateAfter > 0 {
			rates += fmt.Sprintf(", %.0f after", s.RateAfter)
			if s.Back > 0 {
				rates += fmt.Sprintf(" (within %.1f s of the healing)", s.Back)
			}
		}
		parts = append(parts, rates)
	}
	return strings.Join(parts, "; ")
}
