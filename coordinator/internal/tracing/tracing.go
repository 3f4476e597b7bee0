// Package tracing exports OpenTelemetry spans for requests and branch calls.
//
// A sampled transaction stores its trace context as the branch header traceparent. The record carries it to whichever
// coordinator or region makes a call, so retries and takeovers stay in one trace.
package tracing

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

const (
	traceparent  = "traceparent"
	flushTimeout = 5 * time.Second
)

// Config selects the collector and names this process.
type Config struct {
	Endpoint                string // URL of an OTLP/gRPC receiver
	Ratio                   float64
	Region, Member, Version string
	Log                     *slog.Logger
}

// Tracer wraps the parts of a coordinator. A nil Tracer returns them unchanged.
type Tracer struct {
	tracer   trace.Tracer
	provider *sdktrace.TracerProvider
}

// New returns nil if there is no endpoint. It does not wait for the collector.
func New(ctx context.Context, c Config) (*Tracer, error) {
	if protocol := exporterVariable("PROTOCOL"); protocol == "" || protocol == "grpc" {
		c.Endpoint = cmp.Or(c.Endpoint, exporterVariable("ENDPOINT"))
	}
	if c.Endpoint == "" || strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") {
		return nil, nil
	}
	exporter, err := otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(c.Endpoint))
	if err != nil {
		return nil, fmt.Errorf("otlp-endpoint: %w", err)
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { c.Log.Warn("could not export spans", "err", err) }))
	process, err := resource.Merge(resource.NewSchemaless(attribute.String("service.name", "lockstep"), attribute.String("service.version", c.Version),
		attribute.String("service.instance.id", c.Member), attribute.String("lockstep.region", c.Region)), resource.Environment())
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	options := []sdktrace.TracerProviderOption{sdktrace.WithBatcher(exporter), sdktrace.WithResource(process)}
	if c.Ratio != 1 { // Otherwise the SDK reads OTEL_TRACES_SAMPLER, and its default is the same as a ratio of 1.
		options = append(options, sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(c.Ratio))))
	}
	return newTracer(options...), nil
}

func exporterVariable(name string) string {
	return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
}

func newTracer(options ...sdktrace.TracerProviderOption) *Tracer {
	provider := sdktrace.NewTracerProvider(options...)
	return &Tracer{provider.Tracer("github.com/lockstep-tx/lockstep"), provider}
}

// Close exports the remaining spans. A failure is logged, because it must not fail a shutdown.
func (t *Tracer) Close() {
	if t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		otel.Handle(err)
	}
}

// extract makes a traceparent value the parent of ctx's spans. It ignores an invalid value, as W3C Trace Context requires.
func extract(ctx context.Context, value string) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{traceparent: value})
}

func stored(headers map[string]string) string {
	for name, value := range headers {
		if strings.EqualFold(name, traceparent) {
			return value
		}
	}
	return ""
}

// inject returns a copy of headers whose traceparent names ctx's span.
func inject(ctx context.Context, headers map[string]string) map[string]string {
	out := propagation.MapCarrier{}
	maps.Copy(out, headers)
	maps.DeleteFunc(out, func(name, _ string) bool { return strings.EqualFold(name, traceparent) })
	propagation.TraceContext{}.Inject(ctx, out)
	return out
}
