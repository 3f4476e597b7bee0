package main

import (
	"fmt"
	"io"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

func printRetention(w io.Writer, regions []control.Region) {
	for _, r := range regions {
		if r.Retention.Paused != "" {
			_, _ = fmt.Fprintf(w, "history in %s: compaction is paused: %s\n", r.Region, text.Escape(r.Retention.Paused))
		} else if ms := r.Retention.BeforeMillis; ms != 0 {
			_, _ = fmt.Fprintf(w, "history in %s: entries older than %s, if any, are compacted (--keep-entries); newer ones are kept in full\n", r.Region, time.UnixMilli(ms).UTC().Format(time.RFC3339))
		}
	}
}
