package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// keyGid derives the gid of an idempotency key. The derivation must never change.
func keyGid(scope, key, tag string) string {
	sum := sha256.Sum256([]byte(scope + "\x00" + key))
	if tag != "" {
		tag = "{" + tag + "}"
	}
	return tag + hex.EncodeToString(sum[:16])
}

// usedGid returns the gid that a key got before its credentials shared a tenant, or else unused.
func (s *Server) usedGid(ctx context.Context, key, tag, unused string) (string, error) {
	if key == "" || s.cfg.UsedScopes == nil {
		return unused, nil
	}
	for _, scope := range s.cfg.UsedScopes(ctx) {
		gid := keyGid(scope, key, tag)
		reply, err := s.cfg.Engine.Do(ctx, engine.Request{Gid: txn.Gid(gid), Want: engine.WantAccepted, Patience: s.cfg.WaitMax})
		if err != nil {
			return "", Status(ctx, err)
		}
		if reply.State.Phase != txn.PhaseNone {
			return gid, nil
		}
	}
	return unused, nil
}
