package invoke

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file has the native API's rules for answers. They are stricter than DTM's.

var resultOutcomes = map[string]txn.Outcome{`"SUCCESS"`: txn.Done, `"FAILURE"`: txn.Refused, `"ONGOING"`: txn.Ongoing}

// judgeNative reads an answer with status 200.
func judgeNative(op txn.Op, a answer) (txn.Outcome, string) {
	body := bytes.TrimSpace(bytes.TrimPrefix(a.body, []byte("\uFEFF")))
	if string(body) == `{"dtm_result":"SUCCESS"}` { // the SDKs' answer
		return txn.Done, ""
	}
	if result := resultOf(body); result != "" {
		switch outcome, known := resultOutcomes[strings.ToUpper(result)]; {
		case !known:
			return txn.Unknown, "dtm_result is not SUCCESS, FAILURE or ONGOING: " + text(body)
		case outcome != txn.Done:
			return outcome, text(body)
		}
		return txn.Done, ""
	}
	if bytes.HasPrefix(body, []byte("{")) && bytes.Contains(body, []byte(`"dtm_result"`)) && !json.Valid(body) {
		return txn.Unknown, "the answer has dtm_result but is not valid JSON: " + text(body)
	}
	// A message may go to any webhook.
	if op != txn.OpAction && isWebPage(a.header, body) {
		return txn.Unknown, "the answer is a web page; check the branch's URL: " + text(body)
	}
	return judge(a.status, a.body)
}

// resultOf returns the JSON text of a body's top-level dtm_result, or "" if it is absent, null or empty.
func resultOf(body []byte) string {
	var fields struct {
		Result json.RawMessage `json:"dtm_result"`
	}
	if !bytes.Contains(body, []byte("dtm_result")) || json.Unmarshal(body, &fields) != nil {
		return ""
	}
	if result := string(fields.Result); result != "null" && result != `""` {
		return result
	}
	return ""
}

// isWebPage requires markup in the body, because many frameworks label every response as HTML.
func isWebPage(header http.Header, body []byte) bool {
	return bytes.HasPrefix(body, []byte("<")) &&
		(strings.Contains(strings.ToLower(header.Get("Content-Type")), "html") || strings.HasPrefix(http.DetectContentType(body), "text/html"))
}

func (v *Invoker) native(c *engine.Call) bool { return c.Native && !v.cfg.DTMAnswers }

// rejects reports whether a status says that a try, a message, or a cancel that can be sent by name, is invalid.
// A try waits after 401, 403 and 404, which can be temporary during a rollout.
func (v *Invoker) rejects(c *engine.Call, status int) bool {
	if isNativeMessage(c) {
		return v.rejectsMessage(status)
	}
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		return v.native(c) && c.Op == txn.OpTry || mayCancelByName(c)
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return mayCancelByName(c)
	}
	return false
}

// noteReport keeps what a successful try has said about conserved quantities. A report that is too long stays too long.
func noteReport(res *engine.CallResult, changes string) {
	if c := res.Call; res.Outcome == txn.Done && c.Op == txn.OpTry {
		res.Report = txn.Report{Participant: cmp.Or(c.Participant, destinationOf(c)), Changes: changes[:min(len(changes), txn.ChangesBytesMax+1)]}
	}
}
