package invoke

import (
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// This file lets a native message go to an ordinary service, which knows nothing of Lockstep or DTM.

const headerIdempotencyKey = "Idempotency-Key"

// messageKeys is the namespace of the keys. It must never change, because a receiver may have a key from an earlier release.
var messageKeys = uuid.MustParse("0d3f6c1e-8a52-4b7d-9c46-5e2a71b8f3d9")

func isNativeMessage(c *engine.Call) bool { return c.Native && c.Message }

// idempotencyKey returns a UUID that is the same for every delivery of a native message, in any region.
// It returns "" for other calls, and if the client has set the header itself.
func idempotencyKey(c *engine.Call) string {
	if !isNativeMessage(c) {
		return ""
	}
	for name := range c.Headers {
		if strings.EqualFold(name, headerIdempotencyKey) {
			return ""
		}
	}
	ofTransaction := uuid.NewSHA1(messageKeys, []byte(c.Gid))
	return uuid.NewSHA1(ofTransaction, []byte(c.Branch)).String()
}

// isAccepted reports whether a status means that a native message is delivered, whatever the body says.
func (v *Invoker) isAccepted(c *engine.Call, status int) bool {
	isSuccess := status >= http.StatusOK && status < http.StatusMultipleChoices
	if !isSuccess || !isNativeMessage(c) {
		return false
	}
	return c.IgnoreBody || v.native(c) && status != http.StatusOK
}

// rejectsMessage reports whether a status says that sending the same native message again is useless.
// A wrong address or credential gives 401, 403 or 404, and is often corrected at the receiver, so those are retried.
func (v *Invoker) rejectsMessage(status int) bool {
	switch status {
	case http.StatusBadRequest, http.StatusGone, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		return !v.cfg.DTMAnswers
	}
	return false
}
