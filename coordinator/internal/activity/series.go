package activity

import "time"

// Point summarizes one Step. Only At and PerSecond are meaningful if PerSecond is 0.
type Point struct {
	At        int64   `json:"at"`
	PerSecond float64 `json:"per_second"`
	// Success is the share of committed transactions, or of calls that took effect.
	Success float64 `json:"success"`
	// The percentiles are interpolated within a histogram's buckets.
	P50Millis float64 `json:"p50_ms"`
	P99Millis float64 `json:"p99_ms"`
	// Failure is the share of requests that have failed or stalled.
	Failure float64 `json:"failure"`
	// Unknown means that the coordinators' records begin later, as after a restart, or that none has answered.
	Unknown bool `json:"unknown,omitempty"`
}

// Series adds up the buckets of several coordinators. It returns one point for each complete Step before now, oldest first.
func Series(buckets []Bucket, now time.Time) (transactions []Point, participants map[string][]Point) {
	step := Step.Milliseconds()
	first := (now.UnixMilli()/step - (Kept - 1)) * step
	total, calls := make([]Counts, Kept-1), map[string][]Counts{}
	recordedFrom := now.UnixMilli()
	for _, b := range buckets {
		recordedFrom = min(recordedFrom, b.Start)
		i := (b.Start - first) / step
		if b.Start < first || i >= int64(len(total)) {
			continue
		}
		total[i].add(b.Transactions)
		for name, counts := range b.Calls {
			if calls[name] == nil && len(calls) >= participantsMax {
				name = Others
			}
			if calls[name] == nil {
				calls[name] = make([]Counts, len(total))
			}
			calls[name][i].add(counts)
		}
	}
	points := func(all []Counts) (out []Point) {
		for i, counts := range all {
			p := counts.point(first + int64(i)*step)
			p.Unknown = p.At < recordedFrom
			out = append(out, p)
		}
		return out
	}
	participants = map[string][]Point{}
	for name, all := range calls {
		participants[name] = points(all)
	}
	return points(total), participants
}

func (c *Counts) add(other Counts) {
	c.Succeeded += other.Succeeded
	c.Failed += other.Failed
	for i, n := range other.Latency {
		c.Latency[i] += n
	}
}

func (c *Counts) point(at int64) Point {
	total := 0.0
	for _, n := range c.Latency {
		total += float64(n)
	}
	if total == 0 {
		return Point{At: at}
	}
	return Point{
		At: at, PerSecond: total / Step.Seconds(), Success: float64(c.Succeeded) / total, Failure: float64(c.Failed) / total,
		P50Millis: c.latencyAt(total * 0.5), P99Millis: c.latencyAt(total * 0.99),
	}
}

func (c *Counts) latencyAt(rank float64) float64 {
	lower := 0.0
	for i, upper := range bounds {
		n := float64(c.Latency[i])
		if n >= rank {
			return lower + (upper-lower)*rank/n
		}
		rank, lower = rank-n, upper
	}
	return lower
}
