package etcdstore

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// quotaRefresh is how long a quota from a member's metrics is cached.
const quotaRefresh = 10 * time.Second

// quotaReporter adds the quota to the status of members older than etcd 3.6. It takes it from the configuration, or else
// from the member's metrics. If neither has it the quota stays 0, which callers report as unknown.
type quotaReporter struct {
	clientv3.Maintenance
	cluster Cluster
	cache   sync.Map // endpoint -> cachedQuota
}

type cachedQuota struct {
	bytes int64
	at    time.Time
}

// Status implements clientv3.Maintenance.
func (q *quotaReporter) Status(ctx context.Context, endpoint string) (*clientv3.StatusResponse, error) {
	member, err := q.Maintenance.Status(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	if member.DbSizeQuota = cmp.Or(member.DbSizeQuota, q.cluster.QuotaBytes); member.DbSizeQuota != 0 {
		return member, nil
	}
	entry, _ := q.cache.Load(endpoint)
	known, _ := entry.(cachedQuota)
	if time.Since(known.at) > quotaRefresh {
		if quota, err := q.scrape(ctx, endpoint); err == nil {
			known.bytes = quota
		}
		known.at = time.Now()
		q.cache.Store(endpoint, known)
	}
	member.DbSizeQuota = known.bytes
	return member, nil
}

func (q *quotaReporter) scrape(ctx context.Context, endpoint string) (int64, error) {
	switch {
	case strings.Contains(endpoint, "://"):
	case q.cluster.CAFile != "" || q.cluster.CertFile != "":
		endpoint = "https://" + endpoint
	default:
		endpoint = "http://" + endpoint
	}
	secure, err := q.cluster.loadTLS()
	if err != nil {
		return 0, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(endpoint, "/")+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	resp, err := (&http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }() // only read
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	quota := families["etcd_server_quota_backend_bytes"].GetMetric()
	if err != nil || len(quota) == 0 {
		return 0, errors.Join(errors.New("the metrics have no quota"), err)
	}
	return int64(cmp.Or(quota[0].GetGauge().GetValue(), quota[0].GetUntyped().GetValue())), nil
}
