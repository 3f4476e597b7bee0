package watcher

import (
	"slices"
	"testing"
	"time"
)

func TestAMachineIsSaturatedOnlyAfterAWholeWindowWithoutSpareTime(t *testing.T) {
	var meter cpuMeter
	var saturatedAt []int
	sample := cpuSample{at: time.Now()}
	for second := range 30 {
		isFull := second < 3 || second >= 10 && second < 20
		if !isFull {
			sample.spare += 1.5
		}
		sample.total += 2
		sample.at = sample.at.Add(time.Second)
		if meter.add(sample) {
			saturatedAt = append(saturatedAt, second)
		}
	}
	if want := []int{12, 13, 14, 15, 16, 17, 18, 19}; !slices.Equal(saturatedAt, want) {
		t.Errorf("saturated in the seconds %v, want %v", saturatedAt, want)
	}
}
