package channelfile

import (
	"fmt"
	"strings"
	"time"
)

// This file knows on which days a channel sends a file. What happens on the others is in the next file.

// NoFile says which days have no file: the weekdays (their English names), and single dates (yyyymmdd or yyyy-mm-dd). Except has
// dates that do have one, such as a Saturday on which banks work. Lost has dates whose file there was, and will never come: the next one has
// nothing of them.
type NoFile struct {
	Weekdays []string `yaml:"weekdays"`
	Dates    []string `yaml:"dates"`
	Except   []string `yaml:"except"`
	Lost     []string `yaml:"lost"`

	weekday [7]bool
	date    map[string]bool // by yyyymmdd: whether it has none
}

// DaysWithoutFileMax is how many days in a row may have no file: more are no holiday but a fault of the mapping.
const DaysWithoutFileMax = 31

func (n *NoFile) check(fault func(field, format string, args ...any)) {
	n.weekday, n.date = [7]bool{}, map[string]bool{}
	for _, name := range n.Weekdays {
		known := false
		for d := range n.weekday {
			if strings.EqualFold(name, time.Weekday(d).String()) {
				n.weekday[d], known = true, true
			}
		}
		if !known {
			fault("no_file.weekdays", "%q: use an English day name such as saturday", name)
		}
	}
	for _, list := range []struct {
		field string
		dates []string
		none  bool
	}{{"dates", n.Dates, true}, {"lost", n.Lost, true}, {"except", n.Except, false}} {
		for _, date := range list.dates {
			day := strings.ReplaceAll(date, "-", "")
			if _, err := time.Parse(dayLayout, day); err != nil {
				fault("no_file."+list.field, "%q: use a date such as 2026-10-01", date)
			}
			if none, ok := n.date[day]; ok && none != list.none {
				fault("no_file."+list.field, "%q: it is among the dates and the exceptions", date)
			}
			n.date[day] = list.none
		}
	}
	if n.weekday == [7]bool{true, true, true, true, true, true, true} {
		fault("no_file.weekdays", "all seven: no day would have a file")
	}
}

const dayLayout = "20060102"

// HasFile says whether the channel sends a file of a day.
func (m *Mapping) HasFile(day time.Time) bool {
	if none, ok := m.NoFile.date[day.Format(dayLayout)]; ok {
		return !none
	}
	return !m.NoFile.weekday[day.Weekday()]
}

// CutMost is how far from the mapping's day cut a file may say that its day ended.
const CutMost = 12 * time.Hour

// LostUntil is the time before which an order was asked for that a day's file lacks and a lost file may have had; zero where none may. That is
// said of the day before the lost one too, whose late orders are in the next file.
func (m *Mapping) LostUntil(day string) (until time.Time) {
	late := m.Straddle
	if m.Says("cut") {
		late += CutMost // nobody knows what the lost one said
	}
	for _, date := range m.NoFile.Lost {
		lost := strings.ReplaceAll(date, "-", "")
		end, _ := m.CutOf(lost) // it is a day, as Check has seen
		if before, err := m.DayBefore(lost); (err != nil || day >= before) && end.Add(late).After(until) {
			until = end.Add(late)
		}
	}
	return until
}

// DayAfter is the next day (yyyymmdd) that has a file, DayBefore the one before.
func (m *Mapping) DayAfter(day string) (string, error)  { return m.step(day, 1) }
func (m *Mapping) DayBefore(day string) (string, error) { return m.step(day, -1) }

func (m *Mapping) step(day string, by int) (string, error) {
	d, err := time.Parse(dayLayout, day)
	if err != nil {
		return "", fmt.Errorf("day %q: use the form yyyymmdd", day)
	}
	for range DaysWithoutFileMax + 1 {
		if d = d.AddDate(0, 0, by); m.HasFile(d) {
			return d.Format(dayLayout), nil
		}
	}
	return "", fmt.Errorf("no_file: no day within %d of %s has a file", DaysWithoutFileMax, day)
}
