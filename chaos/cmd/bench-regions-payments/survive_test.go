package main

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
)

func TestEverySurvivalRowHasAValidScheduleWithTheGivenSettings(t *testing.T) {
	command := surviveCmd{Rate: 7, WaitingSagas: 9, RoundTrip: 80 * time.Millisecond, ClientWait: 30 * time.Second, LongRows: time.Minute}
	for _, row := range survivalRows {
		t.Run(row.name, func(t *testing.T) {
			dir := t.TempDir()
			if err := command.schedule(row).Save(dir); err != nil {
				t.Fatal(err)
			}
			s, err := schedules.LoadSchedule(dir)
			if err != nil {
				t.Fatal(err)
			}
			if s.Rate != 7 || s.RoundTripMillis != 80 || s.ClientWaitSeconds != 30 || (s.WaitingSagas == 9) != row.hasSagas {
				t.Errorf("the schedule has other settings: %+v", s)
			}
		})
	}
}
