package wire

import (
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

func TestYuan(t *testing.T) {
	for text, want := range map[string]int64{"0.01": 1, "0.29": 29, "8": 800, "8.5": 850, "90071992547409.93": 9007199254740993} {
		if got, err := ParseYuan(text); got != want || err != nil {
			t.Errorf("ParseYuan(%q) = %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "1e2", "-1", "1.005", "1,00", ".5", "99999999999999999"} {
		if got, err := ParseYuan(text); err == nil {
			t.Errorf("ParseYuan(%q) = %d", text, got)
		}
	}
}

func TestDescription(t *testing.T) {
	for text, want := range map[string]string{"茶杯茶杯": "茶杯", "a&b\nc\xffd": "a b c d", "🙂": "id", "<\"a\">": "<\"a\">"} {
		if got := Description(channel.Order{ID: "id", Description: text}, 8, "&"); got != want {
			t.Errorf("Description(%q) = %q, want %q", text, got, want)
		}
	}
}
