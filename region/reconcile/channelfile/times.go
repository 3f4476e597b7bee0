package channelfile

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"
)

// yearFirstLayouts cannot be misread, so they are accepted besides the mapping's layout.
var yearFirstLayouts = []string{
	"2006-1-2 15:04:05", "2006-1-2T15:04:05", time.RFC3339, "2006-1-2 15:04:05Z07:00", "2006-1-2 15:04:05Z07", "2006-1-2 15:04:05 -0700",
	"2006-1-2 15:04", "2006-1-2T15:04", "2006-1-2 3:04:05 PM", "2006-1-2 3:04 PM",
	"2006-1-2T15:04:05Z0700", "2006-1-2T15:04:05Z07", "2006-1-2T15:04Z07:00", "2006-1-2 15:04:05Z0700", "2006-1-2 15:04:05 Z07:00", "2006-1-2 15:04:05 Z07",
	"2006-1-2 15:04Z07:00", "2006-1-2 15:04:05 -0700 MST", "2006-01-02-15.04.05", "20060102T150405Z0700", "20060102T150405",
}

// zoneOffsets are in hours. Ambiguous abbreviations such as CST and IST are left out.
var zoneOffsets = map[string]int{
	"UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "BST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "SGT": 8, "HKT": 8, "JST": 9,
	"AEST": 10, "AEDT": 11, "BRT": -3, "EDT": -4, "EST": -5, "MDT": -6, "MST": -7, "PDT": -7, "PST": -8,
}

// zoneNamed reads a line's own time zone.
func (r *reader) zoneNamed(name string) (*time.Location, error) {
	if zone, ok := r.zones[name]; ok {
		return zone, nil
	}
	hours, ok := zoneOffsets[strings.ToUpper(name)]
	zone := time.FixedZone(name, hours*3600)
	if !ok {
		var err error
		if zone, err = time.LoadLocation(name); err != nil || !strings.Contains(name, "/") {
			return nil, fmt.Errorf("%q is not a known time zone; remove fields.zone to use the mapping's zone", name)
		}
	}
	if r.zones == nil || len(r.zones) > 1000 {
		r.zones = map[string]*time.Location{}
	}
	r.zones[name] = zone
	return zone, nil
}

func (r *reader) time(v []byte, zone *time.Location) (int64, error) {
	text := string(v)
	if at, err := time.ParseInLocation(r.m.Time, text, zone); err == nil {
		return nearDay(at, r.day).UnixMilli(), nil
	}
	if serial, err := strconv.ParseFloat(text, 64); err == nil && r.in.sheet != nil && serial > 1 && serial < 100_000 {
		at, err := excelize.ExcelDateToTime(serial, r.in.sheet.date1904)
		at = at.Round(time.Second)
		return time.Date(at.Year(), at.Month(), at.Day(), at.Hour(), at.Minute(), at.Second(), 0, zone).UnixMilli(), err
	}
	if at, ok := parseAny(yearFirstLayouts, text, zone); ok {
		return at, nil
	}
	if r.m.OwnOrders || r.m.Time == "unix" {
		if at, ok := numericTime(text); ok {
			return at, nil
		}
	}
	if r.m.OwnOrders {
		if at, ok := r.databaseTime(text, zone); ok {
			return at, nil
		}
	}
	return 0, fmt.Errorf("%q does not match the mapping's time layout %s", v, r.m.Time)
}

func parseAny(layouts []string, text string, zone *time.Location) (int64, bool) {
	text = strings.ReplaceAll(text, "/", "-")
	for _, layout := range layouts {
		if at, err := time.ParseInLocation(layout, text, zone); err == nil {
			return at.UnixMilli(), true
		}
	}
	return 0, false
}

// numericTime reads Unix seconds, milliseconds, microseconds or nanoseconds, or a Julian day.
// Between 2001 and 2096, the number's size tells them apart.
func numericTime(text string) (int64, bool) {
	const first, last, julianEpoch = 1e12, 4e12, 2440587.5
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || strings.ContainsAny(text, "eE") { // scientific notation may have lost digits
		return 0, false
	}
	for _, ms := range []float64{n * 1e3, n, n / 1e3, n / 1e6, math.Round((n - julianEpoch) * 86400e3)} {
		if ms >= first && ms < last {
			return int64(ms), true
		}
	}
	return 0, false
}

var databaseLayouts = []string{
	"2006-1-2", "20060102150405", "20060102 15:04:05", "20060102", "2-Jan-2006 15:04:05", "2-Jan-06 03.04.05 PM", "Jan 2 2006 3:04PM", "Mon, 2 Jan 2006 15:04:05", time.RFC1123Z, time.ANSIC,
}

// databaseTime reads the further forms in which databases export times. A null value is 0.
func (r *reader) databaseTime(text string, zone *time.Location) (int64, bool) {
	if strings.EqualFold(text, "null") || text == `\N` || text == "0" || strings.HasPrefix(text, "0000-00-00") {
		return 0, true
	}
	text, _, _ = strings.Cut(text, " m=") // Go's monotonic clock reading
	layouts := slices.Concat(databaseLayouts, yearFirstLayouts)
	if at, ok := parseAny(layouts, text, zone); ok {
		return at, true
	}
	i := strings.LastIndexAny(text, " [")
	own, err := r.zoneNamed(strings.TrimSuffix(text[i+1:], "]"))
	if i < 0 || err != nil {
		return 0, false
	}
	return parseAny(layouts, text[:i], own)
}

// nearDay gives a time without a year the one that puts it closest to a day (yyyymmdd).
func nearDay(at time.Time, near string) time.Time {
	if at.Year() != 0 {
		return at
	}
	day, err := time.Parse(dayLayout, near)
	if err != nil { // the caller did not name the day
		day = time.Now()
	}
	year := day.Year()
	switch months := at.Month() - day.Month(); {
	case months > 6:
		year--
	case months < -6:
		year++
	}
	return time.Date(year, at.Month(), at.Day(), at.Hour(), at.Minute(), at.Second(), at.Nanosecond(), at.Location())
}
