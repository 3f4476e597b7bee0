//go:build servers

package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// These tests edit copies of the real clients and documents, so they also fail if a check does not understand those.

const checkout = "../../../.."

// edit replaces a text in a file, whose path is relative to the checkout.
type edit struct{ file, old, replacement string }

// editedCopy returns a directory with edited copies of some of the checkout's files and directories.
func editedCopy(t *testing.T, paths []string, edits ...edit) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := output(t.Context(), checkout, "cp", append([]string{"-R", "--parents", "--target-directory", dir}, paths...)...); err != nil {
		t.Fatal(err)
	}
	for _, e := range edits {
		text, err := os.ReadFile(filepath.Join(dir, e.file))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), e.old) {
			t.Fatalf("%s does not contain %q", e.file, e.old)
		}
		writeFiles(t, dir, map[string]string{e.file: strings.Replace(string(text), e.old, e.replacement, 1)})
	}
	return dir
}

func TestPythonAPIChanges(t *testing.T) {
	t.Parallel()
	const source = pythonClientDir + "/lockstep_client/"
	current := editedCopy(t, []string{source},
		edit{source + "__init__.py", `    "Adoption",` + "\n", ""},
		edit{source + "__init__.py", "import Adoption, ", "import "},
		edit{source + "_client.py", "def lookup(", "def find("},
		edit{source + "_client.py", "def get(self, gid: str, *,", "def get(self, gid: str, *, added: int = 0,"},
		edit{source + "_regions.py", "token: str | None = None,", ""},
		edit{source + "_errors.py", "self.refusal = refusal", ""},
		edit{source + "_outcome.py", "LOCKED = ", "BUSY = "},
		edit{source + "_transaction.py", "    url: str\n", "    url: str\n    topic: str\n"},
		edit{source + "_transaction.py", "def key_fields(", "def private_name("},
	)
	got, err := pythonChanges(t.Context(), checkout, current)
	wantFindings(t, got, err, "Adoption", "Client.lookup", "(token)", "RefusedError.refusal", "LOCKED", "(topic)", "(payload)")
}

func TestTypeScriptAPIChanges(t *testing.T) {
	t.Parallel()
	const source = typeScriptClientDir + "/src/"
	current := editedCopy(t, []string{source, typeScriptClientDir + "/tsconfig.json"},
		edit{source + "index.ts", ", accountId }", ", accountId as renamed }"},
		edit{source + "sidecar.ts", "row: object = {}", "row: object"},
		edit{source + "sidecar.ts", "newId(options: CallOptions = {})", "newId(options: CallOptions = {}, added = 0)"},
		edit{source + "sidecar.ts", "private readonly regions", "private readonly renamed"},
		edit{source + "settings.ts", "token?: string;", "added?: string;"},
		edit{source + "settings.ts", "signal?: AbortSignal;", "signal?: AbortSignal; needed: number;"},
		edit{source + "outcome.ts", `"locked", `, `"added", `},
	)
	before, beforeErr := typeScriptAPI(t.Context(), checkout)
	after, afterErr := typeScriptAPI(t.Context(), current)
	if beforeErr != nil || afterErr != nil {
		t.Fatal(beforeErr, afterErr)
	}
	wantFindings(t, missingDeclarations("TypeScript API", before, after), nil,
		"accountId is a value", "accountId returns", "accountId parameter 1", "accountId can be called with 0", "accountId can be called with 1",
		"Sidecar.open can be called with 1", "Settings.token: string", "Settings.token: undefined", "CallOptions requires only", "ExecuteOptions requires only",
		`RefusalCode: "locked"`, `Refusal.code: "locked"`, `RefusedError.code: "locked"`)
}

func TestHTTPAPIChanges(t *testing.T) {
	t.Parallel()
	const sidecar, operator = "participants/internal/sidecar/openapi.json", "participants/internal/payments/openapi/operator.yaml"
	before, err := httpAPI(t.Context(), checkout)
	if err != nil {
		t.Fatal(err)
	}
	files := slices.Concat(slices.Collect(maps.Values(httpDocuments))...)
	slices.Sort(files)
	for want, change := range map[string]edit{
		"sidecar: POST /ids\n": {sidecar, `"/ids":`, `"/new-ids":`},
		"sidecar: GET /accounts/{id}, response 200 .failed_region\n":       {sidecar, `"failed_region":`, `"lost_region":`},
		"operator: GET /buyers/{id}, response 200 .debt of type integer\n": {operator, ` debt: {$ref: "#/components/schemas/Amount"}`, ` debt: {type: string}`},
		"operator: GET /audit, query parameter limit\n":                    {"participants/internal/payments/openapi/components.yaml", "{name: limit,", "{name: size,"},
	} {
		after, err := httpAPI(t.Context(), editedCopy(t, slices.Compact(slices.Clone(files)), change))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(missingDeclarations("HTTP API", before, after), "\n") + "\n"; !strings.Contains(got, want) {
			t.Errorf("no finding contains %q:\n%s", want, got)
		}
	}
}
