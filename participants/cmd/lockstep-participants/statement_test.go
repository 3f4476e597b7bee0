package main

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

func TestAnEmptyDayAndALateStatementHaveTheirOwnExitCodes(t *testing.T) {
	for cause, want := range map[error]exitError{channel.ErrEmptyDay: 3, channel.ErrStatementNotReady: 4, io.EOF: 0} {
		err := withStatementExit(fmt.Errorf("download: %w", cause))
		if got, _ := errors.AsType[exitError](err); got != want || !errors.Is(err, cause) {
			t.Errorf("%v: got code %d, want %d", err, got, want)
		}
	}
}
