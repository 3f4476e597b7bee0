package arbiter

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file decides how a member with Member.Survive starts on a blank disk.
//
// It cannot tell a first start from a lost disk, and etcd would give it the same id in both cases. It therefore starts as usual
// only after every other member has answered, and none knows of an earlier start. If one does, it needs a new id.

const (
	// statusBlank is the answer at the peer address of a member that is still deciding.
	statusBlank = http.StatusTooEarly
	peerTimeout = 3 * time.Second
)

// listedMember is an element of etcd's answer at /members. It has ClientURLs once it has started.
type listedMember struct {
	ID                   uint64
	PeerURLs, ClientURLs []string
	IsLearner            bool
}

// newcomer is a member before it votes.
type newcomer struct {
	cfg *embed.Config
	log *slog.Logger
	tls *tls.Config // nil without TLS
	// own is its peer URL, and others has those of the other members.
	own    string
	others []string
	// cluster has the configured members as NAME=URL.
	cluster []string
	// id is set once it was added as a learner.
	id uint64
}

func newNewcomer(cfg *embed.Config, log *slog.Logger) (n *newcomer, err error) {
	n = &newcomer{cfg: cfg, log: log, own: cfg.AdvertisePeerUrls[0].String(), cluster: strings.Split(cfg.InitialCluster, ",")}
	for _, entry := range n.cluster {
		if name, address, _ := strings.Cut(entry, "="); name != cfg.Name {
			n.others = append(n.others, address)
		}
	}
	if !cfg.ClientTLSInfo.Empty() {
		n.tls, err = cfg.ClientTLSInfo.ClientConfig()
	}
	return n, err
}

// start starts etcd once that is safe. etcd refuses to join if the list of members has changed since prepare read it.
// Each other member can cause that once, by removing its old id.
func (n *newcomer) start(ctx context.Context) (*embed.Etcd, error) {
	for attempt := 0; ; attempt++ {
		if err := n.prepare(ctx); err != nil {
			return nil, err
		}
		e, err := embed.StartEtcd(n.cfg)
		mayBeOutdated := err != nil && n.id != 0 && attempt < len(n.others)
		if !mayBeOutdated {
			return e, err
		}
		n.log.Warn("this member could not join, and reads the list of members again", "err", err)
	}
}

// prepare returns when etcd may start. It does nothing if the member has a log.
func (n *newcomer) prepare(ctx context.Context) (err error) {
	files, err := os.ReadDir(filepath.Join(n.cfg.Dir, "member", "wal"))
	hasLog := slices.ContainsFunc(files, func(f fs.DirEntry) bool { return filepath.Ext(f.Name()) == ".wal" })
	if hasLog || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := n.cfg.Validate(); err != nil {
		return err
	}
	stop, err := n.answerBlank()
	if err != nil {
		return fmt.Errorf("listen for the other members: %w", err)
	}
	defer func() { err = errors.Join(err, stop()) }()
	if err := n.retry(ctx, "this member's disk is blank, and it cannot start yet", n.decide); err != nil {
		return err
	}
	return n.setAside()
}

// setAside keeps whatever a directory without a usable log has.
func (n *newcomer) setAside() error {
	err := os.Rename(n.cfg.Dir, fmt.Sprintf("%s.set-aside-%d", n.cfg.Dir, time.Now().UnixMilli()))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (n *newcomer) retry(ctx context.Context, waiting string, step func(context.Context) error) error {
	for last := ""; ; {
		err := step(ctx)
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			n.log.Warn(waiting, "err", err, "runbook", "docs/runbooks/arbiter-lost.md")
		}
		if !delay.Wait(ctx, 500*time.Millisecond) {
			return fmt.Errorf("%s: %w", waiting, errors.Join(err, context.Cause(ctx)))
		}
	}
}

func (n *newcomer) answerBlank() (stop func() error, err error) {
	var secure *tls.Config
	if n.tls != nil {
		if secure, err = n.cfg.PeerTLSInfo.ServerConfig(); err != nil {
			return nil, err
		}
	}
	listener, err := net.Listen("tcp", n.cfg.ListenPeerUrls[0].Host)
	if err != nil {
		return nil, err
	}
	if secure != nil {
		listener = tls.NewListener(listener, secure)
	}
	server := &http.Server{ReadHeaderTimeout: peerTimeout, ErrorLog: slog.NewLogLogger(n.log.Handler(), slog.LevelDebug),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(statusBlank) })}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	return func() error {
		err := server.Close()
		if served := <-ended; !errors.Is(served, http.ErrServerClosed) {
			return errors.Join(err, served)
		}
		return err
	}, nil
}

func (n *newcomer) decide(ctx context.Context) error {
	var silent error
	var endpoints []string
	var listed []listedMember
	isKnown, isListed := false, true
	for _, peer := range n.others {
		members, err := n.membersAt(ctx, peer)
		if silent = errors.Join(silent, err); members == nil {
			continue
		}
		i := slices.IndexFunc(members, func(m listedMember) bool { return slices.Contains(m.PeerURLs, n.own) })
		isKnown = isKnown || i < 0 || members[i].IsLearner || len(members[i].ClientURLs) > 0
		isListed = isListed && i >= 0 && members[i].ID == n.id
		isListed = isListed && (listed == nil || n.clusterOf(listed) == n.clusterOf(members))
		listed = members
		for _, m := range members {
			if slices.Contains(m.PeerURLs, peer) && !m.IsLearner {
				endpoints = append(endpoints, m.ClientURLs...)
			}
		}
	}
	switch {
	case n.id != 0 && isKnown && isListed: // etcd takes its id from the first member that answers.
		n.cfg.ClusterState, n.cfg.InitialCluster = embed.ClusterStateFlagExisting, n.clusterOf(listed)
		n.log.Info("this member joins", "cluster", n.cfg.InitialCluster)
		return nil
	case isKnown:
		if err := n.replace(ctx, endpoints); err != nil {
			return err
		}
	case n.id == 0:
		return silent
	}
	return errors.New("not every member has heard of its new id")
}

// clusterOf returns the configured members that are listed, in the form of etcd's initial cluster.
func (n *newcomer) clusterOf(members []listedMember) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(n.cluster), func(entry string) bool {
		_, peer, _ := strings.Cut(entry, "=")
		return !slices.ContainsFunc(members, func(m listedMember) bool { return slices.Contains(m.PeerURLs, peer) })
	}), ",")
}

// membersAt returns nil for a blank member.
func (n *newcomer) membersAt(ctx context.Context, peer string) (members []listedMember, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, peer+"/members", nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{Timeout: peerTimeout, Transport: &http.Transport{TLSClientConfig: n.tls, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	if response.StatusCode == statusBlank {
		return nil, nil
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&members); err != nil || len(members) == 0 {
		return nil, errors.Join(fmt.Errorf("%s lists no members (%s)", peer, response.Status), err)
	}
	return members, nil
}
