package config

import "github.com/lockstep-tx/lockstep/internal/encryption"

func (c *Config) checkKeyset(bad func(key, format string, args ...any)) {
	if c.Keyset != "" {
		if _, _, err := encryption.Keys(c.Keyset); err != nil {
			bad("keyset", "%v", err)
		}
	} else if c.KeysetReadOnly {
		bad("keyset-read-only", "it requires --keyset")
	}
}
