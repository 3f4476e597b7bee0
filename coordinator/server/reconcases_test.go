package server

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

func TestReconciliationCasesAreReviewedOverHTTP(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	state, statement, tokens := "sqlite:"+filepath.Join(dir, "recon.db"), filepath.Join(dir, "acme_20241120.csv"), filepath.Join(dir, "tokens")
	put(t, statement, "H,20241120,2024-11-20 22:00:00\ntitles\nm,1,,buyer-secret,CNY,SUCCESS,2024-11-20 12:00:00\nT,1,1.00\n")
	book, err := dayend.Open(t.Context(), state, filepath.Join(dir, "recon"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = book.DB.Close() }()
	m, err := channelfile.LoadMapping("../../deploy/example/recon-business.yaml")
	if err != nil {
		t.Fatal(err)
	}
	m.Signature.Type = "none"
	if _, err := book.Load(t.Context(), m, statement); err != nil {
		t.Fatal(err)
	}
	var id string
	if err := book.Each(t.Context(), dayend.Filter{}, func(f dayend.Finding) error { id = f.ID; return nil }); err != nil {
		t.Fatal(err)
	}
	viewer, viewerLine := auth.NewToken(auth.RoleViewer, "viewer")
	admin, adminLine := auth.NewToken(auth.RoleAdmin, "reviewer")
	put(t, tokens, viewerLine+"\n"+adminLine+"\n")
	base, client := "http://"+serve(t, "--tokens", tokens, "--recon-state", state).addr.Admin+"/v1/control/recon/", web(t, nil)
	settle := fmt.Sprintf(`{"id":%q,"reason":"a test line"}`, id)
	for _, step := range []struct {
		method, path, token, body string
		status                    int
		want                      string
	}{
		{"GET", "cases", admin, "", 200, "buyer-secret"},
		{"GET", "cases?day=2024-11-20", viewer, "", 200, id},
		{"GET", "cases?channel=other", viewer, "", 200, `"cases":[]`},
		{"GET", "cases/" + id, viewer, "", 200, "bad-line"},
		{"GET", "cases/x", viewer, "", 404, "not_found"},
		{"POST", "settlements", admin, fmt.Sprintf(`{"id":%q,"reason":" "}`, id), 400, "reason"},
		{"POST", "settlements", admin, settle, 200, `"who":"reviewer"`},
		{"POST", "settlements", admin, settle, http.StatusConflict, "is ended"},
		{"GET", "cases", admin, "", 200, `"cases":[]`},
		{"GET", "cases?all=true", admin, "", 200, "a test line"},
	} {
		status, _, body := ask(t, client, step.method, base+step.path, step.token, step.body)
		if status != step.status || !strings.Contains(body, step.want) || step.token == viewer && strings.Contains(body, "buyer-secret") {
			t.Errorf("%s %s: %d %s", step.method, step.path, status, body)
		}
	}
	if lines, broken, err := book.Audit(t.Context()); err != nil || broken != 0 || lines[len(lines)-1].Who != "reviewer" {
		t.Errorf("the audit log: %+v, %v", lines, err)
	}
}
