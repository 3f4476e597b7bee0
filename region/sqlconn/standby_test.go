package sqlconn

import (
	"strings"
	"testing"
)

func TestSemiSynchronousSettingsThatLoseCommitsAreNamed(t *testing.T) {
	const safe = "enabled=ON wait_point=AFTER_SYNC timeout=4294967295"
	for _, c := range []struct {
		prefix, settings string
		synchronous      bool
		risks            []string
	}{
		{"rpl_semi_sync_master_", "enabled=OFF wait_point=AFTER_COMMIT timeout=10000", false, nil},
		{"rpl_semi_sync_master_", "enabled=ON wait_point=AFTER_COMMIT timeout=10000", true, []string{"wait_point=AFTER_COMMIT", "timeout=10000"}},
		{"rpl_semi_sync_master_", safe + " timeout=18446744073709551615 wait_no_slave=ON", true, nil},
		{"rpl_semi_sync_master_", safe + " wait_no_slave=OFF", true, []string{"wait_no_slave=OFF"}},
		{"rpl_semi_sync_source_", safe + " wait_no_replica=OFF", true, []string{"wait_no_replica=OFF"}},
		{"", "wsrep_on=ON", true, nil},
	} {
		variables := map[string]string{}
		for setting := range strings.FieldsSeq(c.settings) {
			name, value, _ := strings.Cut(setting, "=")
			variables[c.prefix+name] = value
		}
		got := judgeMySQLReplication(variables)
		if got.Synchronous != c.synchronous || len(got.Risks) != len(c.risks) {
			t.Fatalf("%s: %+v", c.settings, got)
		}
		for i, want := range c.risks {
			if !strings.Contains(got.Risks[i], c.prefix+want) {
				t.Errorf("%s: %q does not name %s", c.settings, got.Risks[i], want)
			}
		}
	}
}
