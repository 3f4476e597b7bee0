package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

// Stored abort reasons keep DTM's texts, which clients parse. This file restates them for tx show.

var (
	refusedReason    = regexp.MustCompile(`(?s)^url:(\S*) return failed: (.*)$`)
	retryLimitReason = regexp.MustCompile(`(?s)^RetryCount is greater than RetryLimit, RetryLimit: (\d+)(.*)$`)
)

// explanations says why a transaction was aborted, and which unregistered participants it is waiting for.
func explanations(t *admin.Transaction) (lines []string) {
	if plain := plainReason(t.Reason); plain != "" {
		lines = append(lines, plain)
	}
	for i := range t.Branches {
		if b := &t.Branches[i]; b.Unregistered() != "" {
			lines = append(lines, fmt.Sprintf("the %s of branch %s cannot be sent, because no participant %q is registered", b.Op, b.ID, b.Unregistered()))
		}
	}
	return lines
}

// plainReason returns "" for a reason that needs no explanation.
func plainReason(reason string) string {
	if m := refusedReason.FindStringSubmatch(reason); m != nil {
		var body struct{ Message string }
		cause := strings.TrimSpace(m[2])
		if json.Unmarshal([]byte(cause), &body) == nil && body.Message != "" {
			cause = body.Message
		}
		return strings.TrimSuffix("the participant refused the call to "+m[1]+": "+cause, ": ")
	}
	if m := retryLimitReason.FindStringSubmatch(reason); m != nil {
		return "its calls failed more often than its retry limit of " + m[1] + " allows" + m[2]
	}
	if reason == "Timeout after 0 seconds" {
		return "it was not decided within the default timeout"
	}
	return ""
}
