package api

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// checkTries refuses a branch whose try_url was probably forgotten. Its confirm would spend money that nothing has reserved.
func (s *Server) checkTries(ctx context.Context, gid txn.Gid, branches []*apipb.Branch) error {
	for _, b := range branches {
		switch hasTry := b.GetTryUrl() != ""; {
		case hasTry && b.GetNoTry():
			return invalid("branches", "branch %q has both try_url and no_try", b.GetId())
		case hasTry, b.GetNoTry(), s.cfg.NeedsTry == nil, !s.cfg.NeedsTry(b.GetConfirmUrl()):
			continue
		}
		// Another coordinator may have accepted the request. Its retry must get the outcome.
		recovering := s.cfg.Recovering != nil && s.cfg.Recovering(string(gid))
		if exists, err := s.exists(ctx, string(gid)); exists || err != nil {
			return err
		}
		if recovering {
			return inDoubt(string(gid))
		}
		return invalid("branches", "branch %q has no try_url, so it would be confirmed without a reservation; add try_url, or set no_try if that is intended", b.GetId())
	}
	return nil
}
