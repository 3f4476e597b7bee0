package careless

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestATeamsPayloadKeepsItsShape(t *testing.T) {
	const payload = `{"card":"7","price":{"currency":"EUR","value":"%s"}}`
	s := Service{AccountField: "card"}
	if err := s.Learn("7", fmt.Appendf(nil, payload, "0.01"), fmt.Appendf(nil, payload, "0.02")); err != nil {
		t.Fatal(err)
	}
	b := s.Branch("01", "pay", "7", 1234)
	if text, err := json.Marshal(b.Payload); err != nil || string(text) != fmt.Sprintf(payload, "12.34") {
		t.Errorf("%s, %v", text, err)
	}
	if _, isWhole := s.units(with(b.Payload, s.AmountPath, "0.025")); isWhole {
		t.Error("a fraction of a cent was rounded")
	}
	if units, _ := s.units(b.Payload); units != 1234 {
		t.Errorf("the amount is read as %d", units)
	}
}
