package server

import (
	"errors"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

// serveSnapshot streams a snapshot of the embedded etcd. The snapshot ends with its own checksum, which reveals a broken transfer.
func (s *Server) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	if s.embedded == nil {
		admin.Refuse(w, r, http.StatusConflict, "this coordinator uses an external etcd; back it up with --etcd-endpoints")
		return
	}
	snapshot, err := s.etcd.Snapshot(r.Context())
	if err != nil {
		admin.Refuse(w, r, http.StatusServiceUnavailable, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, err = io.Copy(w, snapshot)
	admin.AuditOf(r.Context(), s.log, "etcd snapshot", errors.Join(err, snapshot.Close()))
}
