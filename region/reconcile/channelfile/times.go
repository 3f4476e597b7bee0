package channelfile

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"
)

// yearFirstLayouts cannot be misread, so they are accepted besides the mapping's layout.
var yearFirstLayouts = []string{
	"2006-1-2 15:04:05", "2006-1-2T15:04:05", time.RFC3339, "2006-1-2 15:04:05Z07:00", "2006-1-2 15:04:05Z07", "2006-1-2 15:04:05 -0700",
	"2006-1-2 15:04", "2006-1-2T15:04", "2006-1-2 3:04:05 PM", "2006-1-2 3:04 PM",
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
	if r.zones == nil {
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
	for _, layout := range yearFirstLayouts {
		if at, err := time.ParseInLocation(layout, strings.ReplaceAll(text, "/", "-"), zone); err == nil {
			return at.UnixMilli(), nil
		}
	}
	return 0, fmt.Errorf("%q does not match the mapping's time layout %s", v, r.m.Time)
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
