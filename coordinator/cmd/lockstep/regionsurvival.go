package main

import (
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

func printSurvival(e *env, s *control.Survival) error {
	if s == nil {
		return nil
	}
	answer := "yes"
	if s.Partly {
		answer = "partly; " + s.Why
	} else if !s.Survives {
		answer = "no; " + s.Why
	} else if len(s.Pinned) > 0 {
		answer += ", except for the pinned accounts of " + strings.Join(s.Pinned, ", ")
	}
	_, err := fmt.Fprintln(e.out, "survives a region:", answer)
	return err
}
