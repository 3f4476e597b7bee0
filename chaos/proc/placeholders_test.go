package proc

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

func TestTopologyPlacementAndPlaceholders(t *testing.T) {
	dir := t.TempDir()
	load := func(placement string) (*Participant, error) {
		file := filepath.Join(dir, "topology.yaml")
		text := `participant: {command: ["{topology_dir}/x", "{host}", "{port}", "{jdbc_url}"], placement: ` + placement + `, ready: /, open_path: /, balances: /,
  pay: &b {try: /, confirm: /, cancel: /}, receive: *b, payload: &p "{account}{amount}", open: *p, account_field: a}`
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return Load(file)
	}
	if _, err := load("everywhere"); err == nil || !strings.Contains(err.Error(), "participant.placement") {
		t.Error("an unknown placement:", err)
	}
	p, err := load("shared")
	if err != nil || !p.Shared() {
		t.Fatal(p, err)
	}
	for db, want := range map[string]string{
		"postgres://u:p%26@h:1/d?sslmode=disable": "jdbc:postgresql://h:1/d?password=p%26&sslmode=disable&user=u",
		"mysql://u@h:1/d":                         "jdbc:mariadb://h:1/d?user=u",
	} {
		if args, err := (local.Placeholders{Listen: "127.0.0.1:9", DB: db}).Expand(p.Command); err != nil || strings.Join(args, " ") != dir+"/x 127.0.0.1 9 "+want {
			t.Error(args, err)
		}
	}
	if _, err := (local.Placeholders{Listen: "127.0.0.1:9", DB: "sqlite:/x.db"}).Expand(p.Command); err == nil || !strings.Contains(err.Error(), "--db") {
		t.Error("SQLite has no JDBC URL:", err)
	}
}
