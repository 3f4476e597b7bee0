package docs

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestImportsFollowTheLayers(t *testing.T) {
	const module = "github.com/lockstep-tx/lockstep/"
	page, err := os.ReadFile("reference/source-layout.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| Layer | Packages | Imports |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	layers, allowed := map[string]string{}, map[string][]string{}
	for row := range strings.Lines(strings.NewReplacer("`", "", ",", "").Replace(table)) {
		cells := strings.Split(row, "|")
		layer, imports := strings.TrimSpace(cells[1]), strings.Fields(cells[3])
		for _, lower := range imports {
			if allowed[lower] == nil {
				t.Errorf("layer %s imports %s, which is not an earlier layer", layer, lower)
			}
		}
		allowed[layer] = append(imports, layer)
		for _, name := range strings.Fields(cells[2]) {
			layers[module+name] = layer
		}
	}
	layerOf := func(name string) string {
		for dir := name; dir != "."; dir = path.Dir(dir) {
			if layer, listed := layers[dir]; listed {
				return layer
			}
		}
		t.Fatalf("%s is in no layer", name)
		return ""
	}

	packages, err := exec.CommandContext(t.Context(), "go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "../...").Output()
	if err != nil || len(packages) == 0 {
		t.Fatalf("list the packages: %v", err)
	}
	for line := range strings.Lines(string(packages)) {
		names := strings.Fields(line)
		for _, imported := range names[1:] {
			if own := layerOf(names[0]); strings.HasPrefix(imported, module) && !slices.Contains(allowed[own], layerOf(imported)) {
				t.Errorf("%s (%s) imports %s (%s)", names[0], own, imported, layerOf(imported))
			}
		}
	}
}

// A pure package may use the types of packages that do I/O, but it has no context, no clock and no randomness with which to call them.
func TestThePaymentCoreIsPure(t *testing.T) {
	impure := regexp.MustCompile(`(?m)"(context|os|io|net|database/sql|log/slog|math/rand(/v2)?|crypto/rand)"$|\btime\.(Now|Since|Until|Sleep|After)\b|^\s*go `)
	for _, name := range []string{"participants/internal/payments/core", "participants/internal/payments/accounting", "participants/internal/payments/history", "participants/internal/repeat"} {
		files, err := filepath.Glob("../" + name + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("list the files of %s: %v", name, err)
		}
		for _, file := range files {
			if found := impure.FindString(read(t, file)); found != "" && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("%s uses %s", file, found)
			}
		}
	}
}
