// Package services turns the configuration and the regions file into connections to etcd, the arbiter and Kafka.
package services

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/secret"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Etcd connects to the region's external etcd.
func Etcd(ctx context.Context, c *config.Config) (*clientv3.Client, error) {
	return connect(ctx, etcdstore.Cluster{Endpoints: c.EtcdEndpoints, CAFile: c.EtcdCa, CertFile: c.EtcdCert, KeyFile: c.EtcdKey}, c.EtcdOptions())
}

// Arbiter connects to the arbiter.
func Arbiter(ctx context.Context, f *topology.File) (*clientv3.Client, error) {
	return connect(ctx, etcdstore.Cluster{Endpoints: f.Arbiter, CAFile: f.ArbiterCa, CertFile: f.ArbiterCert, KeyFile: f.ArbiterKey, RequireLeader: true}, f.ArbiterOptions)
}

func connect(ctx context.Context, c etcdstore.Cluster, o topology.EtcdOptions) (*clientv3.Client, error) {
	password, err := secret.Read(o.PasswordFile)
	if err != nil {
		return nil, fmt.Errorf("password file: %w", err)
	}
	c.User, c.Password, c.Prefix, c.QuotaBytes = o.User, password, strings.TrimRight(o.Prefix, "/"), o.QuotaBytes
	return etcdstore.Connect(ctx, c)
}

// Unavailable reports whether an etcd call failed because the cluster did not answer or has no leader.
func Unavailable(err error) bool {
	code := status.Code(err)
	if etcdErr, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = etcdErr.Code()
	}
	return errors.Is(err, context.DeadlineExceeded) || code == codes.Unavailable || code == codes.DeadlineExceeded
}

// Kafka returns the settings for a region's topic. Each new connection reads the certificates and the password again.
func Kafka(f *topology.File, region string, id arbiter.Identity) (eventlog.Kafka, error) {
	r := f.Regions[region]
	k := eventlog.Kafka{Brokers: r.Kafka, Region: region, Options: eventlog.Options{
		Topic: r.KafkaTopic, Replicas: r.KafkaReplicas, Deployment: id.ID, AcceptUnmarked: id.Upgraded && !f.RequireDeploymentID,
	}}
	secure, err := r.KafkaTLS()
	if secure != nil {
		k.Options.LoadTLS = r.KafkaTLS
	}
	if err == nil {
		k.Options.SASL, err = r.KafkaLogin(secret.Read)
	}
	if err != nil {
		return k, fmt.Errorf("regions-file: regions.%s: %w", region, err)
	}
	return k, nil
}
