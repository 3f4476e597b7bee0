package seed

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

const (
	// Path takes a POST with the parameter source, and answers with a Progress. Without needed=true it only resumes a seed.
	Path = "/v1/region/seed"
	// StatePath and RowsPath return the journal's records unmasked. They use gob, because a gid need not be UTF-8.
	StatePath = Path + "/state"
	RowsPath  = Path + "/rows"

	answerBytesMax = 256 << 20
)

// Mount adds the routes to an admin address.
func (s *Service) Mount(mux *http.ServeMux, respondJSON func(http.ResponseWriter, *http.Request, any, error)) {
	mux.HandleFunc("POST "+Path, func(w http.ResponseWriter, r *http.Request) {
		progress, err := s.advance(r.Context(), r.URL.Query().Get("source"), r.URL.Query().Get("needed") == "true")
		respondJSON(w, r, progress, err)
	})
	mux.HandleFunc("GET "+StatePath, func(w http.ResponseWriter, r *http.Request) {
		state, err := s.Journal.SeedState(r.Context(), s.Index)
		s.respond(w, r, state, err)
	})
	mux.HandleFunc("GET "+RowsPath, func(w http.ResponseWriter, r *http.Request) {
		after, err := strconv.ParseInt(r.URL.Query().Get("after"), 10, 64)
		if err != nil {
			admin.Refuse(w, r, http.StatusBadRequest, "after must be a number")
			return
		}
		page, err := s.Journal.SeedRows(r.Context(), after)
		s.respond(w, r, page, err)
	})
}

func (s *Service) respond(w http.ResponseWriter, r *http.Request, body any, err error) {
	if err != nil {
		admin.Refuse(w, r, http.StatusServiceUnavailable, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := gob.NewEncoder(w).Encode(body); err != nil {
		s.Log.Warn("a part of a seed was not sent", "err", err)
	}
}

func fetch[T any](ctx context.Context, s *Service, source, path string) (answer T, _ error) {
	raw, err := s.Regions().WithLimits(time.Minute, answerBytesMax).InTurn(ctx, source, http.MethodGet, path, nil)
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(raw)).Decode(&answer)
	}
	if err != nil {
		return answer, fmt.Errorf("read the journal of %s: %w", source, err)
	}
	return answer, nil
}
