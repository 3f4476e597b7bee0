package health

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file describes a coordinator's own servers: etcd, the journal and Kafka.

// JournalRows is the name under which a journal reports LostRows.
const JournalRows = "rows"

// JournalDatabase returns the name of one of a journal's databases, which is empty for the only one.
func JournalDatabase(i, databases int) string {
	if databases == 1 {
		return ""
	}
	return fmt.Sprint("database ", i)
}

// JournalName names one of a journal's databases as a dependency.
func JournalName(i, databases int) string {
	return Target{Kind: Journal, Name: JournalDatabase(i, databases)}.String()
}

// Key names a dependency in metrics, logs and the maps of a coordinator's status, as in "etcd cluster 1".
func (c Component) Key() string { return Target{Kind: c.Kind, Name: c.Name}.String() }

// Dependencies returns a region's etcd, journal and Kafka. Each is up unless some of its servers are among failures.
func Dependencies(region string, failures []Component) (out []Component) {
	for _, kind := range []Kind{Etcd, Journal, Kafka} {
		failed := slices.DeleteFunc(slices.Clone(failures), func(c Component) bool { return c.Kind != kind })
		slices.SortFunc(failed, func(a, b Component) int { return cmp.Compare(a.Name, b.Name) })
		if len(failed) == 0 {
			failed = []Component{Observed(kind, region, "", nil)}
		}
		out = append(out, failed...)
	}
	return out
}

// DecodeReleased converts the failures of an older coordinator, which sends only the error and the duration for each Key.
func DecodeReleased(region string, causes map[string]string, millis map[string]int64) (failures []Component) {
	for _, key := range slices.Sorted(maps.Keys(causes)) {
		kind, name, _ := strings.Cut(key, " ")
		c := Observed(Kind(kind), region, name, errors.New(causes[key]))
		c.FailingMillis = millis[key]
		if c.Cause == ErrStarting.Error() {
			c.Reason = Starting
		} else if c.Kind == Journal && name == JournalRows {
			c.Reason = LostRows
		}
		failures = append(failures, c)
	}
	return failures
}
