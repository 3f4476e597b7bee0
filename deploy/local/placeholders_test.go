package local

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestADatabaseIsGivenInTheFormsOfAnORM(t *testing.T) {
	for address, want := range map[string]string{
		"sqlite:/a/b.db":        "sqlite:////a/b.db sqlite3 /a/b.db : :",
		"postgres://u:p%26@h/d": "postgresql://u:p%26@h/d postgresql d h:5432 u:p&",
		"mariadb://u@h:1/d":     "mysql://u@h:1/d mysql d h:1 u:",
	} {
		env, err := Placeholders{Listen: ":1", DB: address}.Environment(map[string]string{"DB": "{db_url} {db_engine} {db_name} {db_host}:{db_port} {db_user}:{db_password}"})
		if err != nil || env[0] != "DB="+want {
			t.Errorf("%s: %q, %v", address, env, err)
		}
	}
}

func TestAFailedMigrationShowsItsOutput(t *testing.T) {
	dir := t.TempDir()
	err := Placeholders{Listen: ":1", Region: "west"}.Migrate(t.Context(), []string{"sh", "-c", "echo no $WHAT in {region}; exit 3"}, []string{"WHAT=table"}, dir, filepath.Join(dir, "log"))
	if err == nil || !strings.Contains(err.Error(), "no table in west") {
		t.Error(err)
	}
}
