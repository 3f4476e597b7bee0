package invoke

import (
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

func mayCancelByName(c *engine.Call) bool { return c.ByName != "" || len(c.PossibleAliases) > 0 }

// cancelByName repeats a cancel that its participant could not read, because the branch's name or payload is wrong.
// The transaction is aborted, so whatever is held under the branch's id must be released. The barrier lets either call do that once.
func (v *Invoker) cancelByName(j job, rejected engine.CallResult) {
	address, err := v.addressByName(j.call)
	if err != nil {
		rejected.Text += "; it has not said whether it is a replicated participant: " + err.Error()
	}
	if address == "" {
		j.done(rejected)
		return
	}
	again := *j.call
	again.URL, again.ByName, again.PossibleAliases, again.Payload = address, "", nil, []byte("{}")
	v.Start(&again, func(res engine.CallResult) {
		// An alias of a replica can be routed nowhere else, and has refused the coordinator's try. The SDK answers a well-formed
		// cancel in the same way. A hold that a client has made at the home is released as a stray.
		if res.NotHome && j.call.ByName == "" {
			res.Outcome, res.Text, res.RetryAfter = txn.Done, "", 0
		}
		j.done(res)
	})
}

// addressByName returns "" for an unregistered address, unless its host says that it is a replicated participant.
func (v *Invoker) addressByName(c *engine.Call) (string, error) {
	for _, endpoint := range c.PossibleAliases {
		if isAlias, err := v.IsReplicated(v.life(c), endpoint); err != nil {
			return "", err
		} else if isAlias {
			return endpoint + protocol.Settle, nil
		}
	}
	return c.ByName, nil
}
