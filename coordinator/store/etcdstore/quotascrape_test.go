package etcdstore

import (
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func TestTheQuotaIsReadFromMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	member := httptest.NewServer(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	defer member.Close()
	if got, err := new(quotaReporter).scrape(t.Context(), member.URL); err == nil {
		t.Errorf("metrics without a quota gave %d", got)
	}
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "etcd_server_quota_backend_bytes"}, func() float64 { return 2 << 30 }))
	if got, err := new(quotaReporter).scrape(t.Context(), member.URL); got != 2<<30 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
}
