package simulator

import (
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// Faults are an account's faults. The numbers are probabilities per message.
type Faults struct {
	LoseRequests, LoseResponses, LoseCallbacks, Repeat float64
	// Down refuses new orders, so Start returns Unavailable. Other requests fail without effect.
	Down bool
}

// The keys of Injected.
const (
	LostRequest      = "lost_request"
	LostResponse     = "lost_response"
	LostCallback     = "lost_callback"
	RepeatedRequest  = "repeated_request"
	RepeatedResponse = "repeated_response"
	RepeatedCallback = "repeated_callback"
	RefusedWhileDown = "down"
)

// SetFaults replaces an account's faults. It panics if the account does not exist.
func (s *Simulator) SetFaults(account string, f Faults) {
	a := s.accounts[account]
	if a == nil {
		panic(fmt.Sprintf("simulator: no account is named %q", account))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a.faults = f
}

// Injected counts the faults so far, by kind.
func (s *Simulator) Injected() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.injected)
}

// inject decides whether a fault happens now, and counts it.
func (a *account) inject(kind string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	var happens bool
	switch kind {
	case LostRequest:
		happens = a.random.Float64() < a.faults.LoseRequests
	case LostResponse:
		happens = a.random.Float64() < a.faults.LoseResponses
	case LostCallback:
		happens = a.random.Float64() < a.faults.LoseCallbacks
	case RepeatedRequest, RepeatedResponse, RepeatedCallback:
		happens = a.random.Float64() < a.faults.Repeat
	case RefusedWhileDown:
		happens = a.faults.Down
	}
	if happens {
		a.injected[kind]++
	}
	return happens
}

// handler answers an HTTP request whose body has been read.
type handler func(r *http.Request, body []byte) wire.Response

// lossy applies the faults to a handler. A lost message closes the connection.
func (a *account) lossy(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, wire.MessageMax))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if a.inject(LostRequest) {
			panic(http.ErrAbortHandler)
		}
		resp := h(r, body)
		if a.inject(RepeatedRequest) {
			resp = h(r, body)
		}
		if a.inject(LostResponse) {
			panic(http.ErrAbortHandler)
		}
		maps.Copy(w.Header(), resp.Header)
		w.WriteHeader(resp.Status)
		_, _ = w.Write(resp.Body) // the client may have left, which is one more lost response
	}
}

func plain(status int, text string) wire.Response {
	return wire.Response{Status: status, Body: []byte(text + "\n")}
}

// internalError reports a failure of the simulator itself.
func (s *Simulator) internalError(err error) wire.Response {
	s.report(err)
	return plain(http.StatusInternalServerError, err.Error())
}
