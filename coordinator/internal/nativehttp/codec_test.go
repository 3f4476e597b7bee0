package nativehttp

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

func TestMalformedInputNamesTheField(t *testing.T) {
	for body, want := range map[string]string{
		`{"gid":`:                             "body: invalid JSON at byte 7",
		`{} {}`:                               "body: invalid JSON at byte 4",
		`[]`:                                  "body: expected an object",
		"{\"gid\":\"\xff\"}":                  "body: not UTF-8",
		`{"idempotency":"k"}`:                 "idempotency: unknown field; expected one of [gid, idempotency_key,",
		`{"hash_tag":"a","hashTag":"b"}`:      "hashTag: duplicate field",
		`{"gid":7}`:                           "gid: expected a string",
		`{"wait":"soon"}`:                     "wait: expected one of [WAIT_UNSPECIFIED, WAIT_ACCEPTED,",
		`{"branches":{}}`:                     "branches: expected an array of objects",
		`{"branches":[null]}`:                 "branches[0]: expected an object",
		`{"branches":[{},{"try":"x"}]}`:       "branches[1].try: unknown field",
		`{"branches":[{"after":"a"}]}`:        "branches[0].after: expected an array, each item a string",
		`{"branches":[{"use_results":1}]}`:    "branches[0].use_results: expected true or false",
		`{"messages":[{"payload":"{}"}]}`:     "messages[0].payload: expected inline JSON without quotes",
		`{"options":{"timeout_ms":1.5}}`:      "options.timeout_ms: expected an integer",
		`{"options":{"retry_limit":-1}}`:      "options.retry_limit: expected an integer in the range of uint32",
		`{"options":{"headers":{"a":false}}}`: "options.headers: expected an object with unique keys, each value a string",
	} {
		if err := (jsonCodec{}).Unmarshal([]byte(body), &apipb.ExecuteRequest{}); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", body, err, want)
		}
	}
}

func TestInlinePayloadsKeepTheirDigitsAndOrder(t *testing.T) {
	got := &apipb.ExecuteRequest{}
	err := jsonCodec{}.Unmarshal([]byte(` {"hashTag": "a", "gid": null, "options": {"timeout_ms": 5, "headers": {"k": "v"}},
		"branches": [{"payload": {"z": 9007199254740993, "a": [1.10, "<é>"]}}, {"payload": "AAE="}, {"payload": 5}]}`), got)
	want := &apipb.ExecuteRequest{HashTag: "a", Options: &apipb.Options{TimeoutMs: 5, Headers: map[string]string{"k": "v"}},
		Branches: []*apipb.Branch{{Payload: []byte(`{"z":9007199254740993,"a":[1.10,"<é>"]}`)}, {Payload: []byte{0, 1}}, {Payload: []byte("5")}}}
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestResultsAreInlineOnlyIfTheyAreJSON(t *testing.T) {
	for result, want := range map[string]string{` {"n": 9007199254740993}`: `{"n":9007199254740993}`, "{oops": `"e29vcHM="`, `"a"`: `"ImEi"`, "": `""`} {
		got, err := jsonCodec{}.Marshal(&apipb.ListReply{Transactions: []*apipb.Transaction{{Branches: []*apipb.BranchState{{Result: []byte(result)}}}}})
		if err != nil || !strings.Contains(string(got), `"result":`+want) {
			t.Errorf("%s: got %s, %v", result, got, err)
		}
	}
}
