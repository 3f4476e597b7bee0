// Package historycopy serves lockstep.v1.HistoryTables. A sidecar cannot reach the other regions, so the coordinator relays its rows.
package historycopy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

const answerBytesMax = 64 << 20

// Server implements apipb.HistoryTablesServer. The zero value serves a coordinator without regions.
type Server struct {
	apipb.UnimplementedHistoryTablesServer
	Region string
	// Participants returns nil until the arbiter has answered.
	Participants func() *registry.Table
	// MayUse reports whether the caller may use a participant's accounts.
	MayUse func(context.Context, *registry.Participant) bool
	HTTP   *http.Client
}

// position is a cursor. Each target region is completed before the next, in the order of their names.
type position struct {
	Target string
	history.RowCursor
}

// CopyHistory implements apipb.HistoryTablesServer.
func (s *Server) CopyHistory(ctx context.Context, in *apipb.CopyHistoryRequest) (*apipb.CopyHistoryReply, error) {
	participant, err := s.participant(ctx, in.GetParticipant())
	if err != nil {
		return nil, err
	}
	var at position
	if cursor := in.GetCursor(); len(cursor) > 0 {
		if err := json.Unmarshal(cursor, &at); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "cursor: %v", err)
		}
	}
	targets := slices.DeleteFunc(slices.Sorted(maps.Keys(participant.Endpoints)), func(region string) bool { return region == s.Region || region < at.Target })
	if len(targets) == 0 {
		return &apipb.CopyHistoryReply{}, nil
	}
	if cmp.Or(at.Target, targets[0]) != targets[0] { // That region was removed.
		at = position{}
	}
	tables := history.Tables{Source: s.endpoint(participant, s.Region), Target: s.endpoint(participant, targets[0])}
	page, err := tables.Copy(ctx, at.RowCursor)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "copy history rows to %s: %v", targets[0], err)
	}
	return replyFor(page, targets)
}

func replyFor(page history.RowPage, targets []string) (_ *apipb.CopyHistoryReply, err error) {
	reply := &apipb.CopyHistoryReply{Copied: int64(page.Copied)}
	if page.Problem != "" {
		reply.Problem = fmt.Sprintf("the history table %q is incomplete in %s: %s", page.Table, targets[0], page.Problem)
	}
	switch {
	case page.Next != nil:
		reply.Cursor, err = json.Marshal(position{targets[0], *page.Next})
	case len(targets) > 1:
		reply.Cursor, err = json.Marshal(position{Target: targets[1]})
	}
	return reply, err
}

func (s *Server) participant(ctx context.Context, name string) (*registry.Participant, error) {
	if s.Participants == nil {
		return nil, status.Error(codes.FailedPrecondition, "this coordinator has no regions; start it with --regions-file")
	}
	table := s.Participants()
	if table == nil {
		return nil, status.Error(codes.Unavailable, "the coordinator has not reached the arbiter yet")
	}
	switch p := table.Named(name); {
	case p == nil || p.EffectivePlacement() != registry.Replicated || p.Endpoints[s.Region] == "":
		return nil, status.Errorf(codes.NotFound, "%.64q is not a replicated participant in this region; register it with lockstep participant set", name)
	case !s.MayUse(ctx, p):
		return nil, status.Errorf(codes.PermissionDenied, "the caller's tenant may not use these accounts; list it with lockstep participant set %s --tenant", p.Name)
	default:
		return p, nil
	}
}

func (s *Server) endpoint(p *registry.Participant, region string) history.Endpoint {
	client := protocol.Client{HTTP: s.HTTP, Endpoint: p.Endpoints[region], MaxBytes: answerBytesMax}
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		return client.Do(ctx, http.MethodPost, path, body)
	}
}
