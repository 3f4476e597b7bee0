package server

import (
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/nativehttp"
)

// withNativeAPI serves the native API's paths with the roles of its gRPC methods. Other paths go to dtm.
func (s *Server) withNativeAPI(dtm http.Handler) http.Handler {
	api := nativehttp.New(s.native, s.accountReader(), s.cfg.BodyBytesMax)
	guarded := s.guard.HTTP(s.tracer.HTTP(api), false, func(r *http.Request) auth.Role {
		role, _ := needOf(r.URL.Path)
		return role
	}, nativehttp.Refuse)
	native := s.counted("http", guarded, func(r *http.Request) string { return api.Route(pathWithoutToken(r)) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if nativehttp.Serves(pathWithoutToken(r)) {
			native.ServeHTTP(w, r)
		} else {
			dtm.ServeHTTP(w, r)
		}
	})
}

func pathWithoutToken(r *http.Request) string {
	_, path := auth.PathToken(r.URL.Path)
	return path
}

// Flush implements http.Flusher, which Connect requires for streams.
func (w *statusWriter) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write reports a closed connection
}
