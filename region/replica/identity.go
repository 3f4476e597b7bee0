package replica

import (
	"net/http"
	"time"
)

// deploymentHeader carries the caller's deployment ID. Older releases and the CLI do not send it.
const deploymentHeader = "Lockstep-Deployment"

// ownDeployment refuses a coordinator of another deployment, whose regions file points here by mistake.
func (s *Service) ownDeployment(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if theirs, ours := r.Header.Get(deploymentHeader), s.cfg.Kafka.Deployment; theirs != "" && ours != "" && theirs != ours {
			http.Error(w, "this coordinator belongs to another deployment; check the admin addresses in the regions file", http.StatusConflict)
			return
		}
		next(w, r)
	}
}

func (s *Service) noteForeign(o *origin, messages int) {
	s.m.odd.WithLabelValues(o.peer.Name, "foreign_deployment").Add(float64(messages))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.foreign += uint64(messages)
	if time.Since(o.foreignWarned) > time.Minute {
		o.foreignWarned = time.Now()
		s.log.Warn("skipped Kafka messages of another deployment; give each deployment its own kafka-topic", "origin", o.peer.Name, "total", o.foreign)
	}
}
