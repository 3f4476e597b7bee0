package sidecar

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestAWrongFileNamesItsKey(t *testing.T) {
	for _, c := range [][3]string{
		{"table: members", "", `table: "" must be a name`},
		{"table: members", "table: lockstep_entry", "reserved"},
		{"table: members", "table: who?", "question mark"},
		{"id: id", "id: Points", `"points" is named twice`},
		{"id: id", "id: id\nlock: points", `lock: "points" is named twice`},
		{"account_field", "acount_field", "line 4: field acount_field not found"},
		{"\ntable:", "```yaml\ntable:", "line 1: found character that cannot start any token; remove the Markdown fence"},
		{"\ntable: members", "table: a: b", "line 1: mapping values are not allowed"},
		{"id: id", "id: \x01", "line 3: control characters are not allowed"},
		{"{min: 0}", "*bounds", "line 5: unknown anchor"},
		{"{min: 0}", "{minimum: 0}", "field minimum not found"},
		{"{min: 0}", "{min: 0.5}", "line 5"},
		{"{min: 0}", "{min: }", "columns.points.min has no value"},
		{"{points: payload.n}", "", "branches.award.confirm has no value"},
		{"{min: 0}", "{min: 2, max: 1}", "columns.points: min is greater"},
		{"{min: 0}", "{type: float}", "columns.points.type"},
		{"{min: 0}", "{type: decimal}", "type: decimal and scale"},
		{"{min: 0}", "{type: decimal, scale: 2.5}", "line 5: the scale"},
		{"{min: 0}", "{type: decimal, scale: 2, min: 0.001}", "at most 2 digits"},
		{"{min: 0}", "{max: name}", "another counter"},
		{"{min: 0}", "{editable: true}", "require a descriptive type"},
		{"{min: 0}", "{column: name}", `"name" is named twice`},
		{"{type: text}", "{type: raw, editable: true}", "cannot be replaceable"},
		{"id: id", "id: []", "id: name 1 to 8"},
		{"id: id", "id: id\nids: serial", "sidecar or application"},
		{"branches:", "retired_branches: [award]\nbranches:", "named twice"},
		{"award:", "close:", `branches: "close"`},
		{"{points: payload.n}", "{name: payload.n}", "branches.award.confirm.name: the file lists no such integer column"},
		{"payload.n", "n", "branches.award.confirm.points: it is a CEL expression"},
		{"confirm: {points: payload.n}", "append: {log: {}}", "branches.award.append.log"},
		{"branches:", "history: {log: {gid: text}}\nbranches:", `history.log: "gid" is named twice`},
		{"branches:", "---\nbranches:", "text follows the first YAML document"},
	} {
		_, err := parse([]byte(strings.Replace(existingFile, c[0], c[1], 1)))
		if err == nil || !strings.Contains(err.Error(), c[2]) || strings.Contains(err.Error(), "sidecar.") {
			t.Errorf("with %q: %v, want %q", c[1], err, c[2])
		}
	}
}

func TestTheExamplesFilesAreValid(t *testing.T) {
	for _, name := range []string{"sidecar/python/points.yaml", "sidecar/typescript/seats.yaml", "java/plan-example/credits.yaml"} {
		if c, err := Load(filepath.Join("../..", name)); err != nil || c.needsApp() == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTheApplicationMustBeLocal(t *testing.T) {
	for address, isValid := range map[string]bool{"unix:/run/app.sock": true, "http://[::1]:80/api": true, "http://app.example": false, "unix:": false, "127.0.0.1:80": false} {
		if _, err := newApplication(address); (err == nil) != isValid {
			t.Errorf("%s: %v", address, err)
		}
	}
}
