package invoke

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// warnUnrouted logs the first attempt of a call that has no address, at most once a second.
func (v *Invoker) warnUnrouted(c *engine.Call, cause error) {
	if now := time.Now().Unix(); c.Attempt == 1 && v.lastUnrouted.Swap(now) != now {
		v.cfg.Log.Warn("a branch call cannot be routed; retrying", "gid", c.Gid, "branch", c.Branch, "op", c.OpWord, "err", cause)
	}
}
