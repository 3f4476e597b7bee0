package payments

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

func TestAChannelWithoutDownloadsIsReadFromItsMappingsSource(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	statement, err := f.bill("cheap", "2026-11-20")
	must(t, err)
	f.bill = nil
	for name, shared := range f.Mappings {
		own := *shared
		own.Source.URL = map[string]string{"cheap": t.TempDir(), "dear": t.TempDir()}[name]
		f.Mappings[name] = &own
	}
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.want(pay, card("unlisted", 500, ""), 200, "paid")
	if err := f.tick(15 * time.Hour); !errors.Is(err, channel.ErrStatementNotReady) {
		t.Fatalf("without the file: %v", err)
	}
	must(t, os.WriteFile(filepath.Join(f.Mappings["cheap"].Source.URL, statement.Name), statement.Data, 0o600))
	must(t, f.tick(0))
	f.openCases("long unlisted")
	const idle = `{"at":"2026-11-20T17:00:00Z","matched":0,"resolved":0,"cases":0}`
	f.private("GET /day-end/days/2026-11-20", "", 200, fmt.Sprintf(`{"at":"2026-11-20T17:00:00Z","matched":1,"resolved":0,"cases":1},"dear":%s,"wechat":%[1]s},"settled":true`, idle))

	f.want(pay, wallet("2"), 202, "")
	f.private("POST /day-end", `{"day":"2026-11-21","early":true}`, 503, "no source")
}
