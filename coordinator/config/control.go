package config

import (
	"slices"
	"time"
)

// checkControlSettings accepts zero values, which a Config built in Go has. They turn the console on and drift scanning off.
func (c *Config) checkControlSettings(bad func(key, format string, args ...any)) {
	if !slices.Contains([]string{"", "on", "read-only", "off"}, c.Console) {
		bad("console", "%q is not on, read-only or off", c.Console)
	}
	switch c.DriftScan {
	case "", "off":
	case "detect", "repair":
		if c.DriftScanInterval < time.Second {
			bad("drift-scan-interval", "%v is less than one second", c.DriftScanInterval)
		}
		if !(c.DriftScanShare >= 0 && c.DriftScanShare <= 1) {
			bad("drift-scan-share", "%v is not from 0 to 1", c.DriftScanShare)
		}
	default:
		bad("drift-scan", "%q is not detect, repair or off", c.DriftScan)
	}
}
