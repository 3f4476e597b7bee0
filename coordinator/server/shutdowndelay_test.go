package server

import (
	"net/http"
	"testing"
)

func TestNewConnectionsAreServedDuringTheShutdownDelay(t *testing.T) {
	t.Parallel()
	p := serve(t, "--shutdown-delay=4s")
	stopped := make(chan error, 1)
	go func() { stopped <- p.stop() }()
	eventually(t, "it is not ready", func() bool { return !p.ready() })
	if code, _, body := ask(t, web(t, nil), "POST", "http://"+p.addr.HTTP+"/api/dtmsvr/prepare", "", `{"gid":"late","trans_type":"tcc"}`); code != http.StatusOK {
		t.Errorf("a new transaction got %d %s", code, body)
	}
	keeping := &http.Transport{}
	defer keeping.CloseIdleConnections()
	response, err := (&http.Client{Transport: keeping}).Get("http://" + p.addr.HTTP + "/api/ping")
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil {
		t.Error(err)
	}
	if !response.Close {
		t.Error("the client may keep its connection, and send a request on it just when it is closed")
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}
