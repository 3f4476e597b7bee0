package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestShowExplainsAnAccountThatIsNotOpen(t *testing.T) {
	t.Parallel()
	const answer = `"refused: account \"ann\" is not open in this region"`
	for fields, explained := range map[string]bool{
		`"reason":` + answer:                         true,
		`"branches":[{"last_error":` + answer + `}]`: true,
		`"timeline":[{"text":` + answer + `}]`:       true,
		`"reason":"insufficient funds"`:              false,
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintf(w, `{"gid":"g",%s}`, fields) }))
		t.Cleanup(srv.Close)
		var out strings.Builder
		code := run(t.Context(), []string{"tx", "show", "g", "--admin-addr", srv.Listener.Addr().String()}, &out, &out, noEnv)
		if code != exitOK || strings.Contains(out.String(), "has no account with that ID") != explained {
			t.Errorf("%s: exit %d, want the note: %t\n%s", fields, code, explained, &out)
		}
	}
}
