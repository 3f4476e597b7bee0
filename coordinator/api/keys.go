package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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

// addressed is a request that names a transaction by its gid or its idempotency key.
type addressed interface {
	GetGid() string
	GetIdempotencyKey() string
	GetHashTag() string
}

// gidOf returns the gid that a request names. If it names none, the gid comes from newGid, which may be nil.
func (s *Server) gidOf(ctx context.Context, in addressed, newGid func() string) (string, error) {
	gid, key, tag := in.GetGid(), in.GetIdempotencyKey(), in.GetHashTag()
	switch {
	case key != "" && gid != "":
		return "", invalid("idempotency_key", "give a gid or an idempotency key, not both")
	case tag != "" && key == "":
		return "", invalid("hash_tag", "only valid with an idempotency key; with a gid, put {tag} in the gid")
	case len(key) > 256 || !utf8.ValidString(key):
		return "", invalid("idempotency_key", "must be text of at most 256 bytes")
	case len(tag) > 64 || strings.ContainsAny(tag, "{}"):
		return "", invalid("hash_tag", "must have at most 64 bytes and no braces")
	case key != "" && s.cfg.UnquoteKeys:
		gid = keyGid(s.cfg.Tenant(ctx), unquoted(key), tag)
	case key != "":
		gid = keyGid(s.cfg.Tenant(ctx), key, tag)
	case gid == "" && newGid != nil:
		gid = newGid()
	}
	if err := s.cfg.CheckGid(gid); err != nil {
		return "", status.Error(codes.InvalidArgument, err.Error())
	}
	if key == "" {
		return gid, nil
	}
	return s.usedGid(ctx, key, tag, gid)
}

var unescape = strings.NewReplacer(`\"`, `"`, `\\`, `\`)

// unquoted returns the content of a key in the quoted form of the IETF's Idempotency-Key header. Other keys are unchanged.
func unquoted(key string) string {
	if len(key) < 3 || key[0] != '"' || key[len(key)-1] != '"' {
		return key
	}
	return unescape.Replace(key[1 : len(key)-1])
}

// usedGid returns the gid that a key already has under another spelling or another of the tenant's names, or else unused.
func (s *Server) usedGid(ctx context.Context, key, tag, unused string) (string, error) {
	var scopes []string
	if s.cfg.UsedScopes != nil {
		scopes = s.cfg.UsedScopes(ctx)
	}
	spellings := slices.Compact([]string{key, unquoted(key)})
	if len(scopes) == 0 && len(spellings) > 1 {
		scopes = []string{s.cfg.Tenant(ctx)}
	}
	for _, spelling := range spellings {
		for _, scope := range scopes {
			gid := keyGid(scope, spelling, tag)
			if exists, err := s.exists(ctx, gid); exists || err != nil {
				return gid, err
			}
		}
	}
	return unused, nil
}

func (s *Server) exists(ctx context.Context, gid string) (bool, error) {
	reply, err := s.cfg.Engine.Do(ctx, engine.Request{Gid: txn.Gid(gid), Want: engine.WantAccepted, Patience: s.cfg.WaitMax})
	if err != nil {
		return false, Status(ctx, err)
	}
	return reply.State.Phase != txn.PhaseNone, nil
}
