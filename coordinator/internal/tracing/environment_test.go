package tracing

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

func TestTheStandardVariablesApply(t *testing.T) {
	receiver := httptest.NewServer(http.NotFoundHandler())
	defer receiver.Close()
	open := func(variable, value string) *Tracer {
		t.Setenv(variable, value)
		tracer, err := New(t.Context(), Config{Ratio: 1, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(tracer.Close)
		return tracer
	}
	if open("OTEL_EXPORTER_OTLP_ENDPOINT", receiver.URL) == nil {
		t.Fatal("the endpoint is ignored")
	}
	_, span := open("OTEL_SERVICE_NAME", "payments").tracer.Start(t.Context(), "request")
	if got := span.(sdktrace.ReadOnlySpan).Resource().String(); !strings.Contains(got, "service.name=payments") {
		t.Errorf("the resource is %s", got)
	}
	if _, span := open("OTEL_TRACES_SAMPLER", "always_off").tracer.Start(t.Context(), "request"); span.IsRecording() {
		t.Error("the sampler is ignored")
	}
	if open("OTEL_SDK_DISABLED", "true") != nil {
		t.Error("tracing is not disabled")
	}
}
