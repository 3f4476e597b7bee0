package signin

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	signOutTimeout = 2 * time.Second
	// signOutRefresh is how long another coordinator's sign-out may go unnoticed.
	signOutRefresh = time.Second
)

// signOuts lists the sessions that were signed out. Each is an etcd key that expires after its session.
type signOuts struct {
	etcd   *clientv3.Client
	prefix string

	mu      sync.Mutex // held during a refresh, so that concurrent requests share it
	ids     map[string]bool
	readAt  time.Time
	readErr error
}

// StoreSignOuts sets where coordinators share their sign-outs. Call it before serving requests.
func (s *Service) StoreSignOuts(etcd *clientv3.Client, prefix string) {
	s.signOuts.etcd = etcd
	s.signOuts.prefix = prefix
}

func (s *signOuts) add(ctx context.Context, ended session) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), signOutTimeout)
	defer cancel()
	lease, err := s.etcd.Grant(ctx, ended.Expires-time.Now().Add(-time.Hour).Unix()) // The hour covers clock skew.
	if err == nil {
		_, err = s.etcd.Put(ctx, s.prefix+ended.ID, "", clientv3.WithLease(lease.ID))
	}
	if err != nil {
		return fmt.Errorf("store the sign-out: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readAt = time.Time{}
	return nil
}

// contains reports whether a session was signed out. With an error, the answer comes from the last list that was read.
func (s *signOuts) contains(ctx context.Context, id string) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.readAt) >= signOutRefresh {
		s.readErr = s.refresh(ctx)
		s.readAt = time.Now()
	}
	return s.ids[id], s.readErr
}

func (s *signOuts) refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), signOutTimeout)
	defer cancel()
	list, err := s.etcd.Get(ctx, s.prefix, clientv3.WithPrefix())
	if err != nil {
		return fmt.Errorf("read the sign-outs: %w", err)
	}
	s.ids = map[string]bool{}
	for _, kv := range list.Kvs {
		s.ids[strings.TrimPrefix(string(kv.Key), s.prefix)] = true
	}
	return nil
}
