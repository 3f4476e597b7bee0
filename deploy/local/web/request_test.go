package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDecodeAcceptsOnly200(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if r.Header.Get("Key") != "k" || r.Header.Get("Content-Type") != "application/json" {
			w.WriteHeader(http.StatusAccepted)
		}
		if _, writeErr := w.Write(body); err != nil || writeErr != nil {
			t.Error(err, writeErr)
		}
	}))
	defer server.Close()
	request := Request{Method: http.MethodPost, URL: server.URL, JSON: 7}
	var got int
	if err := request.Decode(t.Context(), &got); err == nil || !strings.Contains(err.Error(), "202 Accepted: 7") {
		t.Errorf("without the header: %v", err)
	}
	request.Header = map[string]string{"Key": "k"}
	if err := request.Decode(t.Context(), &got); err != nil || got != 7 {
		t.Errorf("got %d, %v", got, err)
	}
}
