package config

import (
	"cmp"
	"net"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/discovery"
)

// checkBranchSettings checks the transaction defaults and service discovery.
func (c *Config) checkBranchSettings(bad func(key, format string, args ...any)) {
	for key, d := range map[string]time.Duration{"timeout-to-fail": c.TimeoutToFail, "request-timeout": c.RequestTimeout,
		"retry-interval": c.RetryInterval, "branch-connection-age": c.BranchConnectionAge} {
		if d != 0 && d < time.Millisecond {
			bad(key, "%v is less than 1ms", d)
		}
	}
	if _, err := discovery.ParseRegistry(c.Registry); err != nil && (c.Registry != "" || c.RegisterAs != "") {
		bad("registry", "%v", err)
	}
	host, _, err := net.SplitHostPort(cmp.Or(c.AdvertiseGrpc, c.GrpcAddr))
	if c.RegisterAs != "" && err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		bad("register-as", "clients cannot dial a wildcard address; set --advertise-grpc")
	}
}
