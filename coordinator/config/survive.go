package config

// SurvivesRegion reports whether --survive region is set.
func (c *Config) SurvivesRegion() bool { return c.Survive == "region" }

func (c *Config) checkSurvival(bad func(key, format string, args ...any)) {
	switch {
	case c.Survive == "":
	case !c.SurvivesRegion():
		bad("survive", "%q is not region", c.Survive)
	case c.RegionsFile == "":
		bad("survive", "it requires --regions-file")
	case c.SkipCommitChecks:
		bad("survive", "it cannot be used with --skip-commit-checks, because a client's try at a deposed region could then overdraw an account")
	}
	if c.FailbackAfter < 0 {
		bad("failback-after", "it must not be negative")
	}
	if c.DrainOnStop < 0 {
		bad("drain-on-stop", "it must not be negative")
	} else if c.DrainOnStop > 0 && !c.SurvivesRegion() {
		bad("drain-on-stop", "it requires --survive region")
	}
	if c.ArbiterBudgetMib < 0 || c.ArbiterBudgetMib > 1<<20 {
		bad("arbiter-budget-mib", "it must be 0 to %d", 1<<20)
	}
}
