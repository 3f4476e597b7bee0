package reconcile

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

// RejectedValue returns the participant's remedy if a repair has failed with protocol.CauseRejectedValue, and otherwise "".
func RejectedValue(err error) string {
	answer, isAnswer := errors.AsType[*protocol.StatusError](err)
	if !isAnswer {
		return ""
	}
	var body struct{ Message string }
	if json.Unmarshal(answer.Body, &body) != nil { // Another kind of participant has answered.
		return ""
	}
	_, remedy, _ := strings.Cut(body.Message, ": "+protocol.CauseRejectedValue+": ")
	return remedy
}
