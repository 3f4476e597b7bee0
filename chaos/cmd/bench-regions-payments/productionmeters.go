package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/prometheus/procfs"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/metrictext"
	process "github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// metrics returns a server's samples, summed over their labels.
func (e *environment) metrics(ctx context.Context, url string) (map[string]float64, error) {
	text, err := e.https.Fetch(ctx, url)
	if err != nil {
		return nil, err
	}
	return metrictext.Sums(bytes.NewReader(text))
}

// backlog returns the number of events that are not in Kafka, not in the other region's journal, or not in its ledger.
func (e *environment) backlog(ctx context.Context) (events float64, _ error) {
	for _, r := range e.regions {
		worst := map[string]float64{}
		for _, admin := range r.Secured.Admin {
			m, err := e.metrics(ctx, "https://"+admin+"/metrics")
			if err != nil {
				return 0, err
			}
			for _, name := range []string{"lockstep_replication_lag_events", "lockstep_replica_lag_events"} {
				worst[name] = max(worst[name], m[name])
			}
		}
		for _, n := range worst {
			events += n
		}
	}
	return events, nil
}

func (e *environment) processes() (bench.Processes, error) {
	return bench.ProcessesOf(e.Arbiter, e.regions)
}

// usage is what the components have consumed so far.
type usage struct {
	by map[string]process.Usage
	writes
	// replicated counts the decisions that reached another region's journal, and delay sums the seconds that they took.
	replicated, delay float64
}

func (e *environment) usage(ctx context.Context) (u usage, _ error) {
	pids, err := e.processes()
	if err != nil {
		return u, err
	}
	u.by, err = pids.Usage()
	for _, r := range e.regions {
		err = errors.Join(err, u.add(ctx, r))
		for _, admin := range r.Secured.Admin {
			m, metricsErr := e.metrics(ctx, "https://"+admin+"/metrics")
			u.replicated, u.delay = u.replicated+m["lockstep_replication_delay_seconds_count"], u.delay+m["lockstep_replication_delay_seconds_sum"]
			err = errors.Join(err, metricsErr)
		}
	}
	return u, err
}

func residentSize(s procfs.ProcStatus) uint64 { return s.VmRSS }
func peakSize(s procfs.ProcStatus) uint64     { return s.VmHWM }

// memoryMB returns the largest resident size among some processes.
func memoryMB(size func(procfs.ProcStatus) uint64, pids []int) (largest float64, _ error) {
	for _, pid := range pids {
		p, err := procfs.NewProc(pid)
		if err != nil {
			return 0, err
		}
		status, err := p.NewStatus()
		if err != nil || size(status) == 0 {
			return 0, errors.Join(fmt.Errorf("process %d has no resident size", pid), err)
		}
		largest = max(largest, float64(size(status))/1e6)
	}
	return largest, nil
}

// printCost prints the consumption per payment since before.
func (e *environment) printCost(before, after usage, logged walTotals, w bench.Window) error {
	pids, err := e.processes()
	n, table := w.Count(), tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	rows := "component\tprocesses\tCPU µs/payment\tbytes written/payment\tlargest process, MB\t\n"
	for _, name := range slices.Sorted(maps.Keys(pids)) {
		used := after.by[name].Sub(before.by[name])
		resident, residentErr := memoryMB(residentSize, pids[name])
		rows += fmt.Sprintf("%s\t%d\t%.0f\t%.0f\t%.0f\t\n", name, len(pids[name]), float64(used.CPU/time.Microsecond)/n, float64(used.WrittenBytes)/n, resident)
		err = errors.Join(err, residentErr)
	}
	_, writeErr := fmt.Fprint(table, rows)
	err = errors.Join(err, writeErr, table.Flush())
	fmt.Printf("writes per payment: %.2f etcd revisions, %.2f PostgreSQL commits\n", (after.revisions-before.revisions)/n, logged.commits/n)
	fmt.Printf("PostgreSQL per payment: %.0f bytes of WAL, %.0f bytes of journal tables, %.0f bytes of participant tables\n",
		logged.bytes/n, (after.journalBytes-before.journalBytes)/n, (after.participantBytes-before.participantBytes)/n)
	if replicated := after.replicated - before.replicated; replicated > 0 {
		fmt.Printf("mean time from a decision to the other region's journal: %.0f ms\n", 1000*(after.delay-before.delay)/replicated)
	}
	return err
}
