package reconcile

import "golang.org/x/sync/errgroup"

// requestsAtOnce bounds the requests that one region's part of a scan has in flight.
const requestsAtOnce = 4

// overlap runs steps that only read, and returns the first error. Each may wait for a distant region, and a rejoin waits for all of them.
// A step's report starts without findings. The merged report is the same with and without Concurrent.
func (r *Scanner) overlap(rep *ScanReport, count int, step func(rep *ScanReport, i int) error) error {
	if !r.Concurrent || count == 1 {
		for i := range count {
			if err := step(rep, i); err != nil {
				return err
			}
		}
		return nil
	}
	for first := 0; first < count; first += requestsAtOnce {
		parts := make([]ScanReport, min(requestsAtOnce, count-first))
		var steps errgroup.Group
		for i := range parts {
			parts[i] = ScanReport{horizon: rep.horizon, now: rep.now, waited: rep.waited}
			steps.Go(func() error { return step(&parts[i], first+i) })
		}
		err := steps.Wait()
		for i := range parts {
			rep.merge(&parts[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}
