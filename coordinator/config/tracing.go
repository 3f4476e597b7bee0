package config

import "net/url"

func (c *Config) checkTracing(bad func(key, format string, args ...any)) {
	if u, err := url.Parse(c.OtlpEndpoint); c.OtlpEndpoint != "" && (err != nil || u.Port() == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https") {
		bad("otlp-endpoint", "it must be http://HOST:PORT or https://HOST:PORT; put credentials in OTEL_EXPORTER_OTLP_HEADERS")
	}
	if !(c.TraceSampleRatio >= 0 && c.TraceSampleRatio <= 1) {
		bad("trace-sample-ratio", "%v is not between 0 and 1", c.TraceSampleRatio)
	}
}
