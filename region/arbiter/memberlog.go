package arbiter

import (
	"log/slog"
	"regexp"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// startupNoise has the warnings that etcd gives on every start of a healthy member.
var startupNoise = regexp.MustCompile(`^(Running http and grpc server on single port|simple token is not|Failed to detect schema version.*missing term)`)

type etcdWarnings struct{ log *slog.Logger }

func (w etcdWarnings) Write(line []byte) (int, error) {
	if !startupNoise.Match(line) {
		w.log.Warn(strings.TrimSpace(string(line)), "component", "etcd")
	}
	return len(line), nil
}

// etcdLogger passes each kind of message to log at most twice in 30 seconds. etcd repeats some on every heartbeat.
func etcdLogger(log *slog.Logger, level zap.AtomicLevel) *zap.Logger {
	out := zapcore.AddSync(etcdWarnings{log})
	encoder := zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "message", ConsoleSeparator: " ", EncodeDuration: zapcore.StringDurationEncoder})
	return zap.New(zapcore.NewSamplerWithOptions(zapcore.NewCore(encoder, out, level), 30*time.Second, 2, 0))
}
