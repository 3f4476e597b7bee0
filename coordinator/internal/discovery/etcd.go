package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/region/reconnect"
)

const (
	kratosPrefix = "/microservices/"
	maxInstances = 1000
)

var hostPort = regexp.MustCompile(`^[\w.:\[\]-]+:[0-9]{1,5}$`)

// kratosInstance is the value of a Kratos key. The value of a go-zero key is host:port.
type kratosInstance struct {
	ID        string   `json:"id"`
	Name      string   `json:"name"`
	Endpoints []string `json:"endpoints"`
}

// kratosAddress returns the host:port of a plaintext gRPC endpoint, or "".
func kratosAddress(endpoint string) string {
	if u, err := url.Parse(endpoint); err == nil && u.Scheme == "grpc" && u.Query().Get("isSecure") != "true" {
		return u.Host
	}
	return ""
}

type etcd struct {
	at     Target
	dial   Dial
	client *clientv3.Client
	lease  clientv3.LeaseID
}

func (e *etcd) connect() (err error) {
	if e.client == nil {
		e.client, err = clientv3.New(clientv3.Config{Endpoints: e.at.HostList(), Username: e.at.user, Password: e.at.password,
			DialTimeout: registryTimeout, DialOptions: []grpc.DialOption{grpc.WithContextDialer(e.dial), reconnect.EverySecond()}, Logger: zap.NewNop()})
	}
	return err
}

func (e *etcd) lookUp(ctx context.Context, t Target) (addresses []string, err error) {
	if err := e.connect(); err != nil {
		return nil, err
	}
	prefix := t.Name + "/"
	if t.Kind == Kratos {
		prefix = kratosPrefix + prefix
	}
	found, err := e.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(maxInstances))
	if err != nil {
		return nil, err
	}
	for _, kv := range found.Kvs {
		candidates := []string{string(kv.Value)}
		if instance := (kratosInstance{}); t.Kind == Kratos && json.Unmarshal(kv.Value, &instance) == nil {
			candidates = nil
			for _, endpoint := range instance.Endpoints {
				candidates = append(candidates, kratosAddress(endpoint))
			}
		}
		for _, address := range candidates {
			// A client chooses the prefix. Other data under it must not appear in a dial error.
			if hostPort.MatchString(address) && !strings.Contains(string(kv.Key[len(prefix):]), "/") {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses, nil
}

// renew writes both go-zero's key and Kratos's key.
func (e *etcd) renew(ctx context.Context, in Instance) error {
	if err := e.connect(); err != nil {
		return err
	}
	if e.lease != clientv3.NoLease {
		if _, err := e.client.KeepAliveOnce(ctx, e.lease); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return err
		}
	}
	value, err := json.Marshal(kratosInstance{in.ID, in.Name, []string{in.endpoint()}})
	if err != nil {
		return err
	}
	lease, err := e.client.Grant(ctx, int64(registrationTTL.Seconds()))
	if err != nil {
		return err
	}
	_, err = e.client.Txn(ctx).Then(
		clientv3.OpPut(fmt.Sprintf("%s/%d", in.Name, lease.ID), in.Address, clientv3.WithLease(lease.ID)),
		clientv3.OpPut(kratosPrefix+in.Name+"/"+in.ID, string(value), clientv3.WithLease(lease.ID))).Commit()
	if err == nil {
		e.lease = lease.ID
	}
	return err
}

func (e *etcd) remove(ctx context.Context, _ Instance) (err error) {
	if e.lease != clientv3.NoLease {
		_, err = e.client.Revoke(ctx, e.lease)
	}
	return err
}

func (e *etcd) close() error {
	if e.client == nil {
		return nil
	}
	return e.client.Close()
}
