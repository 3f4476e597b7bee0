package control

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestARecoveryDoesNotWaitForItsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written []int
		release, refused := make(chan struct{}), errors.New("refused")
		saver := startReportSaver(t.Context(), func(_ context.Context, report RecoveryReport) error {
			<-release
			if written = append(written, report.Step); report.Step == 1 {
				return refused
			}
			return nil
		})
		for step := 1; step <= 3; step++ {
			if err := saver.save(RecoveryReport{Step: step}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		close(release)
		if err := saver.finish(); !errors.Is(err, refused) || !slices.Equal(written, []int{1, 3}) {
			t.Errorf("wrote %v, and returned %v", written, err)
		}
	})
}
