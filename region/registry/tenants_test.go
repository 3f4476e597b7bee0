package registry_test

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestEverySpellingOfAParticipantsURLNeedsItsTenant(t *testing.T) {
	table := registry.NewTable([]registry.Participant{
		{Name: "pay", Tenants: []string{"shop"}, Former: []string{"http://127.0.0.1:81"}, Can: &registry.Capabilities{Databases: 2},
			Endpoints: map[string]string{"east": "https://host/pay", "west": "rpc:90"}},
		{Name: "open", Endpoints: map[string]string{"east": "https://host"}},
	})
	for url := range strings.FieldsSeq(`lockstep://pay/x lockstep://pay.1/x https://host/pay/x HTTPS://u@HOST.:0443/pay/x https://host//%70ay;v/x
		https://host/pay#x lockstep://open/pay/x lockstep://open/a/../pay/x http://localhost:81/x http://[::1]:81/x rpc:90/S/M grpcs://rpc:90/S/M dns:///rpc:90/S/M`) {
		if own, other := table.Admit("shop", url, false), table.Admit("other", url, false); own != nil || other == nil {
			t.Errorf("%s: its tenant gets %v, and another %v", url, own, other)
		}
	}
	for url, want := range map[string][2]bool{"lockstep://open/payroll": {true, true}, "https://alias/pay/x": {true, false}, "lockstep://later/x": {}} {
		if got := [2]bool{table.Admit("other", url, false) == nil, table.Admit("other", url, true) == nil}; got != want {
			t.Errorf("%s is admitted without and with registeredOnly: %v", url, got)
		}
	}
}
