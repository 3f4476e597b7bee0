package tracing

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Calls records a span for each branch call of a sampled transaction, and sends its context to the participant.
func (t *Tracer) Calls(next engine.Invoker) engine.Invoker {
	if t == nil {
		return next
	}
	return invoker{t.tracer, next}
}

type invoker struct {
	tracer trace.Tracer
	next   engine.Invoker
}

func (v invoker) Start(call *engine.Call, done func(engine.CallResult)) {
	ctx := extract(context.Background(), stored(call.Headers))
	if call.URL == "" || !trace.SpanContextFromContext(ctx).IsSampled() {
		v.next.Start(call, done)
		return
	}
	ctx, span := v.tracer.Start(ctx, "branch "+call.OpWord, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
		attribute.String("lockstep.gid", string(call.Gid)), attribute.String("lockstep.branch", string(call.Branch)), attribute.Int("lockstep.attempt", call.Attempt)))
	traced := *call
	traced.Headers = inject(ctx, call.Headers)
	v.next.Start(&traced, func(result engine.CallResult) {
		span.SetAttributes(attribute.String("lockstep.outcome", result.Outcome.String()))
		if result.Outcome == txn.Unknown {
			span.SetStatus(codes.Error, "the outcome is unknown")
		}
		span.End()
		done(result)
	})
}
