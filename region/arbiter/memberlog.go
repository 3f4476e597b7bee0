package arbiter

import (
	"log/slog"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// etcdLogger passes each kind of message to log at most twice in 30 seconds. etcd repeats some on every heartbeat.
func etcdLogger(log *slog.Logger, level zap.AtomicLevel) *zap.Logger {
	out := zapcore.AddSync(slog.NewLogLogger(log.With("component", "etcd").Handler(), slog.LevelWarn).Writer())
	encoder := zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "message", ConsoleSeparator: " ", EncodeDuration: zapcore.StringDurationEncoder})
	return zap.New(zapcore.NewSamplerWithOptions(zapcore.NewCore(encoder, out, level), 30*time.Second, 2, 0))
}
