package proc

import (
	"strings"
	"testing"
)

func TestTopologyWithSeveralParticipants(t *testing.T) {
	const text = `participants:
  - &first {name: a, command: ["{topology_dir}/x", "{listen}"], ready: /, open_path: /, balances: /, account_field: a,
      pay: &b {try: /, confirm: /, cancel: /}, receive: *b, payload: &p "{account}{amount}", open: *p}
  - <<: *first
    name: b
    branches: [{name: limit, try: /t, confirm: /c, cancel: /x, payload: "{account}{sequence}"}]
`
	p, err := ParseTopology([]byte(text), "/dir")
	if err != nil || len(p.Others) != 1 || p.Others[0].Command[0] != "/dir/x" || p.Others[0].Branches[0].Confirm != "/c" {
		t.Fatalf("%+v, %v", p, err)
	}
	for _, tc := range []struct{ from, to, want string }{
		{text, "", "exactly one of"},
		{"participants:", "participant: {}\nparticipants:", "exactly one of"},
		{text, text + "---\n" + text, "follows the first YAML document"},
		{"name: b", "name: a", `entry 2 of participants: participant.name: "a" is already`},
		{"name: b", "name: ../b", "participant.name"},
		{"name: limit", "name: pay", "branches[0].name"},
		{"cancel: /x, ", "", "branches[0].cancel"},
		{"{account}{sequence}", "{}", "branches[0].payload"},
	} {
		if _, err := ParseTopology([]byte(strings.Replace(text, tc.from, tc.to, 1)), ""); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%q: got %v, want %q", tc.to, err, tc.want)
		}
	}
}

func TestMistakesInAPayloadAreNamed(t *testing.T) {
	p := ours
	p.Command = []string{"wallet", "{listen}"}
	if err := p.Valid(); err != nil || len(p.Warnings()) > 0 {
		t.Fatalf("a correct topology: %v, %q", err, p.Warnings())
	}
	p.Account = "user"
	if got := p.Warnings(); len(got) != 1 || !strings.Contains(got[0], `account_field "user"`) {
		t.Errorf("a wrong account_field: %q", got)
	}
	p.Payload = `{"user":{account},"amount":{amount}}`
	if err := p.Valid(); err == nil || !strings.Contains(err.Error(), "participant.payload") {
		t.Errorf("an unquoted account: %v", err)
	}
}
