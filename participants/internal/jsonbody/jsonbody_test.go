package jsonbody

import (
	"strings"
	"testing"
)

func TestBodiesThatWouldChangeAreRefused(t *testing.T) {
	for body, want := range map[string]string{
		"{\"no\":\"\xb6\xa9\xb5\xa5\"}":     "UTF-8",
		"{\"no\":\"caf\xe9\"}":              "UTF-8",
		`{"no":"\ud83d"}`:                   "surrogate",
		`{"no":"\uDE00\ud83d"}`:             "surrogate",
		`{"amount":1,"Amount":2}`:           "twice",
		`{"items":[{"sku":"a","ſku":"b"}]}`: "twice",
		`{"no":`:                            "EOF",
	} {
		if err := NewDecoder(strings.NewReader(body)).Decode(new(any)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", body, err, want)
		}
	}
}

func TestValidBodiesAreDecoded(t *testing.T) {
	var got struct{ No string }
	err := NewDecoder(strings.NewReader(`{"no":"订\ud83d\ude00\\ud83d","items":[{"no":1},{"no":2}]}`)).Decode(&got)
	if err != nil || got.No != `订😀\ud83d` {
		t.Errorf("%q, %v", got.No, err)
	}
}
