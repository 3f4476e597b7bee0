package main

import (
	"strings"
	"testing"
)

func TestAChangeSelectsItsImportersAndTheTestsThatRunItsProgram(t *testing.T) {
	packages := map[string]goPackage{
		"core": {}, "fake": {}, "docs": {}, "server": {imports: []string{"core"}, testImports: []string{"fake"}},
		"cmd": {imports: []string{"server"}, program: true}, "e2e": {testImports: programRunners[:1]},
	}
	for file, want := range map[string]string{
		"core/schema/1.sql": "cmd core e2e server", "core/a_test.go": "core", "fake/a.go": "fake server", "README.md": "docs", "go.mod": "cmd core docs e2e fake server",
	} {
		if got := strings.Join(affected(packages, []string{file}), " "); got != want {
			t.Errorf("%s selects %q, want %q", file, got, want)
		}
	}
}
