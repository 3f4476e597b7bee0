package server

import (
	"net/http"
	"testing"
)

func TestACPUProfileCanBeTakenBesidePyroscope(t *testing.T) {
	p := serve(t, "--pyroscope-url", newPyroscope(t).url)
	if code, _, body := ask(t, http.DefaultClient, "GET", "http://"+p.addr.Admin+"/debug/pprof/profile?seconds=1", "", ""); code != http.StatusOK || body == "" {
		t.Errorf("got %d %.200q", code, body)
	}
}
