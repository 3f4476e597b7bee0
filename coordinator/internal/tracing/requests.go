package tracing

import (
	"context"
	"errors"
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// DoFunc carries out a client's request.
type DoFunc func(context.Context, engine.Request) (engine.Reply, error)

// HTTP passes a request's traceparent header on to Requests.
func (t *Tracer) HTTP(next http.Handler) http.Handler {
	if t == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(extract(r.Context(), r.Header.Get(traceparent))))
	})
}

// Requests records a span for each request that changes a transaction, and stores its context in the transaction.
func (t *Tracer) Requests(next DoFunc) DoFunc {
	if t == nil {
		return next
	}
	return func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		name, spec, withSpec := describe(req.Event)
		if name == "" {
			return next(ctx, req)
		}
		if values := metadata.ValueFromIncomingContext(ctx, traceparent); len(values) > 0 {
			ctx = extract(ctx, values[0])
		}
		if !trace.SpanContextFromContext(ctx).IsValid() {
			ctx = extract(ctx, stored(spec.Opt.Headers))
		}
		ctx, span := t.tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(attribute.String("lockstep.gid", string(req.Gid))))
		defer span.End()
		if withSpec != nil && span.SpanContext().IsSampled() && !wouldReplaceHeaders(ctx, req, next) {
			if spec.Opt.Headers = inject(ctx, spec.Opt.Headers); txn.FitsGlobal(&spec) == nil {
				req.Event = withSpec(spec)
			}
		}
		reply, err := next(ctx, req)
		if err != nil {
			span.SetStatus(codes.Error, "the request failed") // The error's text may quote a payload or a URL.
		} else {
			span.SetAttributes(attribute.String("lockstep.phase", reply.State.Phase.String()))
		}
		return reply, err
	}
}

// describe returns an event's span name, or "" if it is not traced. If the event has a Spec, withSpec replaces it.
func describe(event txn.Event) (name string, spec txn.Spec, withSpec func(txn.Spec) txn.Event) {
	switch e := event.(type) {
	case txn.Prepare:
		return "lockstep begin", e.Spec, func(s txn.Spec) txn.Event { e.Spec = s; return e }
	case txn.Submit:
		return "lockstep commit", e.Spec, func(s txn.Spec) txn.Event { e.Spec = s; return e }
	case txn.Execute:
		return "lockstep execute", e.Spec, func(s txn.Spec) txn.Event { e.Spec = s; return e }
	case txn.Register:
		name = "lockstep register"
	case txn.Abort:
		name = "lockstep abort"
	}
	return name, txn.Spec{}, nil
}

// wouldReplaceHeaders reports whether adding a header to the request could drop the transaction's stored headers.
// A submit with headers replaces those of the prepare, and a submit without headers keeps them.
func wouldReplaceHeaders(ctx context.Context, req engine.Request, do DoFunc) bool {
	submit, ok := req.Event.(txn.Submit)
	if !ok || len(submit.Spec.Opt.Headers) > 0 {
		return false
	}
	if mode := submit.Spec.Mode; mode != txn.ModeSaga && mode != txn.ModeMsg {
		return true // The other modes are always prepared.
	}
	reply, err := do(ctx, engine.Request{Gid: req.Gid, Want: engine.WantAccepted, Patience: req.Patience})
	if refusal, ok := errors.AsType[*txn.Error](err); ok {
		return refusal.Code != txn.CodeNotFound
	}
	return err != nil || reply.State.Phase != txn.PhaseNone
}
