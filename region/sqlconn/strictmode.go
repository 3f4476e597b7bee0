package sqlconn

import "sync/atomic"

var isStrict atomic.Bool

// EnableStrictMode makes the participants of this process add to MySQL's sql_mode, unless their address sets it.
// A lax server would store another value than it was given, and would take the id 0 as a request for a new id.
// It is not the default, because a participant's own statements may rely on either.
func EnableStrictMode() { isStrict.Store(true) }

// StrictModeSetup returns the statements with which a participant's MySQL session starts. It takes the options of the address.
func StrictModeSetup(options map[string]string) []string {
	if _, isChosen := options["sql_mode"]; isChosen || !isStrict.Load() {
		return nil
	}
	return []string{"SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_TRANS_TABLES', 'NO_AUTO_VALUE_ON_ZERO')"}
}
