package balance

import (
	"context"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
)

const maxBodyBytes = 64 << 10

func (s *Service) route(f func(*http.Request) (any, error)) http.Handler {
	return jsonapi.Route(s.log, maxBodyBytes, f)
}

// post is route for a request with a JSON body.
func post[T any](s *Service, f func(context.Context, T) (any, error)) http.Handler {
	return s.route(func(r *http.Request) (any, error) {
		body, err := jsonapi.Decode[T](r.Body)
		if err != nil {
			return nil, err
		}
		return f(context.WithValue(r.Context(), requestKey{}, r), body)
	})
}

type requestKey struct{}

// senderOf names the sender of a request that post serves.
func (s *Service) senderOf(ctx context.Context) string {
	r, isRequest := ctx.Value(requestKey{}).(*http.Request)
	if !isRequest || s.options.SenderOf == nil {
		return "unknown"
	}
	return s.options.SenderOf(r)
}
