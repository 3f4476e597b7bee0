package fault

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAMetricIsReadForOneOriginOrForAll(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := io.WriteString(w, "stopped{origin=\"east\"} 7\nstopped{origin=\"west\"} 2\nheld 5\n"); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	for name, want := range map[string]float64{`stopped{origin="east"}`: 7, `stopped{origin="north"}`: 0, "stopped": 9, "held": 5} {
		if got := metric(server.Listener.Addr().String(), name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}
