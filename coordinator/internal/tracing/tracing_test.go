package tracing

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"

// run applies events to one transaction, as a client whose trace has the given flags.
func run(t *testing.T, flags string, events ...txn.Event) map[string]string {
	state := txn.State{Gid: "g"}
	do := newTracer().Requests(func(_ context.Context, req engine.Request) (_ engine.Reply, err error) {
		if req.Event != nil {
			state, _, err = txn.Step(state, req.Event)
		}
		return engine.Reply{State: state}, err
	})
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(traceparent, "00-"+traceID+"-00f067aa0ba902b7-"+flags))
	for _, event := range events {
		if _, err := do(ctx, engine.Request{Gid: "g", Event: event}); err != nil {
			t.Fatal(err)
		}
	}
	return state.Opt.Headers
}

func TestACommitKeepsTheHeadersOfItsBegin(t *testing.T) {
	for _, mode := range []txn.Mode{txn.ModeTCC, txn.ModeMsg, txn.ModeSaga} {
		spec := txn.Spec{Mode: mode, Opt: txn.Options{Headers: map[string]string{"Authorization": "a"}}}
		headers := run(t, "01", txn.Prepare{Spec: spec}, txn.Submit{Spec: txn.Spec{Mode: mode}})
		if headers["Authorization"] != "a" || !strings.Contains(headers[traceparent], traceID) {
			t.Errorf("%v has the headers %v", mode, headers)
		}
	}
}

func TestOnlyASampledTraceIsStored(t *testing.T) {
	for flags, want := range map[string]bool{"01": true, "00": false} {
		headers := run(t, flags, txn.Submit{Spec: txn.Spec{Mode: txn.ModeSaga}})
		if strings.Contains(headers[traceparent], traceID) != want {
			t.Errorf("flags %s: the headers are %v", flags, headers)
		}
	}
}

func TestNothingIsWrappedWithoutAnEndpoint(t *testing.T) {
	tracer, err := New(t.Context(), Config{})
	plain := engine.Invoker(&invoke.Invoker{})
	if err != nil || tracer != nil || tracer.Calls(plain) != plain || tracer.Requests(nil) != nil || tracer.HTTP(nil) != nil {
		t.Errorf("tracing is not off: %v, %v", tracer, err)
	}
}
