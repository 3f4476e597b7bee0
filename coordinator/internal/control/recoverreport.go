package control

import (
	"context"
	"slices"
	"time"
)

// reportSaver stores a recovery's report in the background, because a write takes two round trips to the arbiter.
// It skips the reports that a newer one has replaced. One goroutine must make all calls.
type reportSaver struct {
	pending chan RecoveryReport
	// failures has the first error that has not been taken. It is closed after the last write.
	failures chan error
}

func startReportSaver(ctx context.Context, write func(context.Context, RecoveryReport) error) reportSaver {
	s := reportSaver{pending: make(chan RecoveryReport, 1), failures: make(chan error, 1)}
	go func() {
		defer close(s.failures)
		for report := range s.pending {
			if err := write(ctx, report); err != nil && len(s.failures) == 0 {
				s.failures <- err
			}
		}
	}()
	return s
}

// save returns the error of an earlier write.
func (s reportSaver) save(report RecoveryReport) error {
	report.Lines = slices.Clone(report.Lines)
	select {
	case <-s.pending:
	default:
	}
	s.pending <- report
	select {
	case err := <-s.failures:
		return err
	default:
		return nil
	}
}

// finish waits until the last report is written.
func (s reportSaver) finish() (err error) {
	close(s.pending)
	for failure := range s.failures {
		err = failure
	}
	return err
}

func (s Recovery) writeReport(ctx context.Context, report RecoveryReport) error {
	report.UpdatedMillis = time.Now().UnixMilli()
	return s.writeRow(ctx, recoveryTable, report.Region, report)
}
