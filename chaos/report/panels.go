package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

// This file lays out the panels below a timeline's bars: the latency and the events.

const (
	latencyDepth = 90.0
	rowDepth     = 20.0
	// letterWidth is a generous estimate, which keeps labels apart.
	letterWidth = 6.4
)

// latencyPanel has a logarithmic scale.
type latencyPanel struct {
	Top, Depth float64
	Levels     []level
	Points     []point
}

type level struct {
	Label string
	Y     float64
}

// point is the latency of one second.
type point struct {
	scenario.Latency
	Second      int
	X, Y50, Y99 float64
}

// event is a fault or a mark in its row.
type event struct {
	Kind              history.MarkKind
	Label, Text, Span string
	X, Y, W, LabelX   float64
}

// addLatency draws no point for a second without answers. at converts seconds to pixels.
func (c *chart) addLatency(seconds []scenario.Latency, at func(float64) float64) {
	low, high := math.Inf(1), math.Inf(-1)
	for _, l := range seconds {
		if l.P50 > 0 {
			low, high = min(low, math.Floor(math.Log10(l.P50))), max(high, math.Floor(math.Log10(l.P99))+1)
		}
	}
	if low > high {
		return
	}
	p := &latencyPanel{Top: c.Height, Depth: latencyDepth}
	y := func(power float64) float64 { return p.Top + p.Depth*(high-power)/(high-low) }
	for power := low; power <= high; power++ {
		p.Levels = append(p.Levels, level{time.Duration(math.Pow(10, power+6)).String(), y(power)})
	}
	for n, l := range seconds {
		if l.P50 > 0 {
			p.Points = append(p.Points, point{l, n, at(float64(n) + 0.5), y(math.Log10(l.P50)), y(math.Log10(l.P99))})
		}
	}
	c.Latency, c.Height = p, c.Height+p.Depth+rowDepth
}

// addEvents puts each fault and each mark into the first row that has room for it and its label.
func (c *chart) addEvents(marks []history.Mark, at func(float64) float64) {
	for _, w := range c.Windows {
		c.Events = append(c.Events, event{Kind: history.MarkFault, Text: w.Label, Span: w.Span, X: w.X, W: w.W})
	}
	for _, m := range marks {
		from, to := float64(m.Start)/1e9, float64(m.End)/1e9
		span := fmt.Sprintf("%.1f s", from)
		if to > from {
			span += fmt.Sprintf(" to %.1f s", to)
		}
		c.Events = append(c.Events, event{Kind: m.Kind, Text: m.Text, Span: span, X: at(from), W: at(to) - at(from)})
	}
	slices.SortStableFunc(c.Events, func(a, b event) int { return cmp.Compare(a.X, b.X) })
	var rowEnds []float64
	for i := range c.Events {
		e := &c.Events[i]
		e.Label, _, _ = strings.Cut(e.Text, ":")
		width := letterWidth * float64(len(e.Label))
		e.W, e.LabelX = max(e.W, 3), max(0, min(e.X+4, c.Width-width))
		row := slices.IndexFunc(rowEnds, func(end float64) bool { return end < min(e.X, e.LabelX) })
		if row < 0 {
			row, rowEnds = len(rowEnds), append(rowEnds, 0)
		}
		e.Y, rowEnds[row] = c.Height+rowDepth*(0.5+float64(row)), max(e.X+e.W, e.LabelX+width)
	}
	c.Height += rowDepth * float64(len(rowEnds))
}
