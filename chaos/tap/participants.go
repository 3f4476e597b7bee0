package tap

import (
	"fmt"
	"net"
	"net/http"
	"time"
)

// Add puts a further participant behind the tap, under the same rules, and returns the URL that reaches it.
// Its branch ids must differ from those of the other participants.
func (t *Tap) Add(name, to string) (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("open the tap of %s: %w", name, err)
	}
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.serve(w, r, name, to)
	})}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.added = append(t.added, server)
	go func() { _ = server.Serve(listener) }() // It ends with Close.
	return "http://" + listener.Addr().String(), nil
}
