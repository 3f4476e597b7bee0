package serve

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
)

// This file reads a scan's questions and writes their answers.

const questionBytes, gidsBytes = 1 << 20, 8 << 20

// badQuestion is a request that cannot succeed when it is repeated.
type badQuestion struct{ error }

// binaryAnswer is sent as it is, not as JSON.
type binaryAnswer []byte

// handle serves a route with the result of answer.
func handle(mux *http.ServeMux, pattern string, answer func(*http.Request) (any, error)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		out, err := answer(r)
		WriteAnswer(w, out, err)
	})
}

// handleWindow serves a question about the time between the parameters from and to.
func handleWindow(mux *http.ServeMux, path string, answer func(r *http.Request, from, to int64) (any, error)) {
	handle(mux, "GET "+path, func(r *http.Request) (any, error) {
		from, fromErr := strconv.ParseInt(r.URL.Query().Get("from"), 10, 64)
		to, toErr := strconv.ParseInt(r.URL.Query().Get("to"), 10, 64)
		if err := errors.Join(fromErr, toErr); err != nil {
			return nil, badQuestion{fmt.Errorf("from and to must be Unix times in milliseconds: %w", err)}
		}
		return answer(r, from, to)
	})
}

// handleBody serves a question in a JSON body of at most maxBytes.
func handleBody[Q any](mux *http.ServeMux, path string, maxBytes int64, answer func(*http.Request, Q) (any, error)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		var question Q
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBytes)).Decode(&question); err != nil {
			http.Error(w, "body: "+err.Error(), http.StatusBadRequest)
			return
		}
		out, err := answer(r, question)
		WriteAnswer(w, out, err)
	})
}

// WriteAnswer sends v, or err with the status 503 unless the question was at fault.
func WriteAnswer(w http.ResponseWriter, v any, err error) {
	switch raw, isBinary := v.(binaryAnswer); {
	case errors.As(err, new(badQuestion)):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case isBinary:
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(raw) // It fails only if the caller has left.
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v) // It fails only if the caller has left.
	}
}
