package bench

import "fmt"

// Targets prints figures beside their targets and counts the misses.
type Targets struct{ missed int }

// Report prints one figure.
func (t *Targets) Report(what, got, want string, met bool) {
	if !met {
		t.missed, want = t.missed+1, want+"  MISSED"
	}
	fmt.Printf("%-62s %-10s target: %s\n", what, got, want)
}

// AtLeast reports a figure with a lower bound. format prints the figure and the bound.
func (t *Targets) AtLeast(what, format string, got, want float64) {
	t.Report(what, fmt.Sprintf(format, got), "at least "+fmt.Sprintf(format, want), got >= want)
}

// AtMost reports a figure with an upper bound.
func (t *Targets) AtMost(what, format string, got, want float64) {
	t.Report(what, fmt.Sprintf(format, got), "at most "+fmt.Sprintf(format, want), got <= want)
}

// Err returns an error if a target was missed.
func (t *Targets) Err() error {
	if t.missed == 0 {
		return nil
	}
	return fmt.Errorf("targets missed: %d", t.missed)
}
