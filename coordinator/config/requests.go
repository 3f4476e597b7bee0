package config

import (
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
)

func (c *Config) checkRequestRules(bad func(key, format string, args ...any)) {
	c.checkSurvival(bad)
	if !slices.Contains([]string{"", "fenced", "refuse", "allow"}, c.MissingTry) {
		bad("missing-try", "%q is not fenced, refuse or allow", c.MissingTry)
	}
	if !slices.Contains([]string{"", "auto", "unquote", "literal"}, c.QuotedKeys) {
		bad("quoted-keys", "%q is not auto, unquote or literal", c.QuotedKeys)
	}
	if _, err := access.ParseParticipants(c.ParticipantTenants); err != nil {
		bad("participant-tenants", "%v", err)
	}
	if _, err := access.ParseDatabases(c.Region, c.ParticipantDatabases); err != nil {
		bad("participant-databases", "%v", err)
	}
	if len(c.ParticipantDatabases) > 0 && c.RegionsFile != "" {
		bad("participant-databases", "with regions, use lockstep participant set instead; every registered participant is checked")
	}
	if len(c.ParticipantTenants) > 0 && c.RegionsFile != "" {
		bad("participant-tenants", "with regions, use lockstep participant set --tenant instead")
	}
}
