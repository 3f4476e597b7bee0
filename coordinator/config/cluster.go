package config

import (
	"fmt"
	"net"

	"github.com/lockstep-tx/lockstep/coordinator/internal/secret"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// checkClusterSettings checks the settings for an external etcd and for calls between coordinators.
func (c *Config) checkClusterSettings(bad func(key, format string, args ...any)) {
	options := c.EtcdOptions()
	options.Check(func(key, problem string) { bad("etcd-"+key, "%s", problem) })
	if _, err := secret.Read(c.EtcdPasswordFile); err != nil {
		bad("etcd-password-file", "%v", err)
	}
	if c.Embedded && (c.EtcdUser != "" || c.EtcdPrefix != "" || c.EtcdQuotaBytes != 0 || c.EtcdCompaction == "never") {
		bad("embedded", "--etcd-user, --etcd-prefix, --etcd-quota-bytes and --etcd-compaction apply only to --etcd-endpoints")
	}
	if _, _, err := c.Shards(); err != nil {
		bad("etcd-clusters", "%v", err)
	}
	if c.TlsPeerName != "" && c.TlsClientCa == "" {
		bad("tls-peer-name", "it requires --tls-client-ca")
	}
	if wildcard(c.AdvertiseGrpc) {
		bad("advertise-grpc", "other coordinators cannot dial the wildcard address %s", c.AdvertiseGrpc)
	}
}

// EtcdOptions returns the settings that the region's etcd has in common with the arbiter.
func (c *Config) EtcdOptions() topology.EtcdOptions {
	return topology.EtcdOptions{User: c.EtcdUser, PasswordFile: c.EtcdPasswordFile, Prefix: c.EtcdPrefix, QuotaBytes: c.EtcdQuotaBytes, Compaction: c.EtcdCompaction}
}

// CheckAdvertised returns an error if c gives other coordinators no address to dial.
// It is separate from Check because a region's only coordinator works without one.
func (c *Config) CheckAdvertised() error {
	if len(c.EtcdEndpoints) > 0 && c.AdvertiseGrpc == "" && wildcard(c.GrpcAddr) {
		return fmt.Errorf("advertise-grpc: other coordinators cannot dial the wildcard address %s; set --advertise-grpc", c.GrpcAddr)
	}
	return nil
}

func wildcard(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
}
