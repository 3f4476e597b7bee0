package doctor

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestCertificateValidity(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		from, until time.Duration
		want        Level
	}{{-day, 90 * day, OK}, {-time.Hour, day, OK}, {-80 * day, 10 * day, Warn}, {-2 * day, -day, Fail}, {day, 90 * day, Fail}} {
		var r report
		r.validity("tls-cert", &x509.Certificate{NotBefore: time.Now().Add(c.from), NotAfter: time.Now().Add(c.until)})
		if r[0].Level != c.want || (r[0].Fix == "") != (c.want == OK) {
			t.Errorf("%+v: got %+v", c, r[0])
		}
	}
}
