package sqlconn

import (
	"errors"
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
		got := judgeMySQLReplication(variables, group{})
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

func TestAGroupIsSafeOnlyWithOnlineMembersThatApplyTheirBacklog(t *testing.T) {
	const safe = "BEFORE_ON_PRIMARY_FAILOVER"
	for _, c := range []struct {
		consistency string
		group       group
		synchronous bool
		risk        string
	}{
		{safe, group{ownState: "ONLINE", online: 3}, true, ""},
		{"AFTER", group{ownState: "ONLINE", online: 2}, true, ""},
		{"EVENTUAL", group{ownState: "ONLINE", online: 3}, true, "group_replication_consistency=EVENTUAL"},
		{"", group{ownState: "ONLINE", online: 3}, true, "group_replication_consistency=unknown"},
		{safe, group{ownState: "ONLINE", online: 1}, false, "no other member"},
		{safe, group{ownState: "OFFLINE"}, false, "is OFFLINE"},
		{safe, group{ownState: "RECOVERING", online: 2}, false, "is RECOVERING"},
		{safe, group{unreadable: errors.New("denied")}, false, "grant SELECT"},
	} {
		got := judgeMySQLReplication(map[string]string{"group_replication_group_name": "g", "group_replication_consistency": c.consistency}, c.group)
		if risks := strings.Join(got.Risks, "; "); got.Synchronous != c.synchronous || (risks == "") != (c.risk == "") || !strings.Contains(risks, c.risk) {
			t.Errorf("%s, %+v: %+v", c.consistency, c.group, got)
		}
	}
}
