package telemetry

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

var certificateExpiry = prometheus.NewDesc("lockstep_certificate_expiry_timestamp_seconds",
	"When a setting's certificate chain or CA bundle expires, in Unix time; 0 if the file cannot be read.", []string{"setting"}, nil)

// certificates reads the files at each scrape, because they are replaced while the coordinator runs.
type certificates struct {
	files map[string]string
	log   *slog.Logger
}

// WatchCertificates exports the expiry of PEM files, given by setting name. It skips empty paths.
func (m *Metrics) WatchCertificates(files map[string]string, log *slog.Logger) error {
	return m.reg.Register(certificates{files, log})
}

func (certificates) Describe(to chan<- *prometheus.Desc) { to <- certificateExpiry }

func (c certificates) Collect(to chan<- prometheus.Metric) {
	for setting, file := range c.files {
		if file == "" {
			continue
		}
		expiry, err := fileExpiry(file, strings.HasSuffix(setting, "-ca"))
		if err != nil {
			c.log.Warn("could not read a certificate's expiry", "setting", setting, "file", file, "err", err)
		}
		to <- prometheus.MustNewConstMetric(certificateExpiry, prometheus.GaugeValue, float64(expiry), setting)
	}
}

// fileExpiry returns when a file stops working: a chain with its first certificate to expire, and a CA bundle with its last.
func fileExpiry(file string, bundle bool) (expiry int64, err error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return 0, err
		}
		if at := cert.NotAfter.Unix(); expiry == 0 || bundle == (at > expiry) {
			expiry = at
		}
	}
	if expiry == 0 {
		return 0, errors.New("the file has no PEM certificate")
	}
	return expiry, nil
}
