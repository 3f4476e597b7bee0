package proc

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

const teamTopology = `participant: {command: [x, "{listen}", "{db}", "{barrier_schema}"], ready: /, open_path: /, balances: /, account_field: a,
  pay: &b {try: /, confirm: /, cancel: /}, receive: *b, payload: &p "{account} C{n} {amount} {units}", open: *p, %s}`

func TestBodiesHaveTheTeamsIDsAndDecimals(t *testing.T) {
	for keys, want := range map[string]string{
		``: `^spare\d* C100\d\d 5 5$`,
		`account_id: "1,{n}", first_number: 700, scale: 2`: `^1,70\d C70\d 0\.05 5$`,
		`account_id: "{uuid}"`:                             `^[0-9a-f-]{36} `,
		`account_id: "{uuid_hex}"`:                         `^[0-9a-f]{32} `,
	} {
		p, err := ParseTopology(fmt.Appendf(nil, teamTopology, keys), "")
		if err != nil {
			t.Fatal(err)
		}
		d := &Deployment{Participant: p, numbers: accountNumbers{byID: map[string]int{}}}
		id := d.SpareID("spare", 1)
		if body := d.Body(id, 5); !regexp.MustCompile(want).Match(body) || slot.Of(id)%2 != 1 || d.SpareID("other", 1) == id {
			t.Errorf("%s: the body is %s", keys, body)
		}
	}
}

func TestAWrongKeyOfATeamsTableIsNamed(t *testing.T) {
	for keys, want := range map[string]string{
		`account_id: integer`:  "must contain {n}",
		`account_id: "{n}{m}"`: "no other braces",
		`scale: -1`:            "participant.scale",
		`overdraft: -500`:      "participant.overdraft",
		`adopt: true`:          "participant.adopt",
		`replicated: {table: a.B, id: [a, b], hold: c}`: `unknown key "hold"`,
		`replicated: {table: a.B, available: c}`:        "replicated.id",
	} {
		if _, err := ParseTopology(fmt.Appendf(nil, teamTopology, keys), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", keys, err)
		}
	}
}
