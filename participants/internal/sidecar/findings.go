package sidecar

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Severity says what a finding stops.
type Severity int

// The severities, in rising order.
const (
	// Warning stops nothing.
	Warning Severity = iota
	// Obstacle fails a check. The sidecar still starts, because some ways of using such a table are correct.
	Obstacle
	// Refusal also keeps the sidecar from starting, because it would damage data or leave a transaction half posted.
	Refusal
)

func (s Severity) String() string { return [...]string{"warning", "obstacle", "error"}[s] }

// Finding names a problem and its remedy.
type Finding struct {
	Severity Severity
	Text     string
}

// Findings is the result of a check.
type Findings []Finding

func (all *Findings) add(severity Severity, format string, args ...any) {
	if f := (Finding{severity, fmt.Sprintf(format, args...)}); !slices.Contains(*all, f) {
		*all = append(*all, f)
	}
}

// raise changes the severity of the finding with a text.
func (all Findings) raise(text string, to Severity) {
	for i := range all {
		if all[i].Text == text {
			all[i].Severity = to
		}
	}
}

// AtLeast returns the texts of the findings that have at least some severity.
func (all Findings) AtLeast(severity Severity) (texts []string) {
	for _, f := range all {
		if f.Severity >= severity {
			texts = append(texts, f.Text)
		}
	}
	return texts
}

func (all Findings) refusal() error {
	if texts := all.AtLeast(Refusal); len(texts) > 0 {
		return errors.New(strings.Join(texts, "\n"))
	}
	return nil
}
