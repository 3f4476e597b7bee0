package schedules

import (
	"testing"
	"time"
	_ "time/tzdata"
)

func TestAScheduleStaysInOneBusinessDay(t *testing.T) {
	for hour := range 24 {
		start := time.Date(2030, time.June, 30, hour, 59, 0, 0, time.UTC)
		cycle, name := businessDay(start)
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range []time.Time{start, start.Add(12 * time.Hour)} {
			if day := at.In(zone).Format(time.DateOnly); day != cycle {
				t.Errorf("after a start at %v, %v is in the cycle %s instead of %s", start, at, day, cycle)
			}
		}
	}
}
