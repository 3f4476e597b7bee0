package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

type embeddedFlags struct {
	DataDir   string `help:"Directory of the embedded coordinator, the signing key and, without --db, the database." default:"lockstep-data" type:"path"`
	AdminAddr string `help:"Address of the console and the admin API." default:"127.0.0.1:36788"`
	HTTPAddr  string `name:"http-addr" help:"Address of the coordinator's HTTP protocols." default:"127.0.0.1:36789"`
	GRPCAddr  string `name:"grpc-addr" help:"Address of the coordinator's gRPC protocols." default:"127.0.0.1:36790"`
}

const (
	embeddedFile = "embedded.json"
	spareSuffix  = ".spare"
	restoreHint  = "the payments are intact: copy " + embeddedFile + spareSuffix + " to that name"
)

// embeddedState is what a data directory remembers.
type embeddedState struct {
	// Flags are those that the registration depends on. The databases are left out, because their URLs have passwords.
	Flags   map[string]string `json:"flags"`
	OwnDB   bool              `json:"own_db"`
	Arbiter string            `json:"arbiter"`
	Peer    string            `json:"peer"`
	Broker  string            `json:"broker"`
	Gateway string            `json:"gateway"`
	// Registered means that the first start has completed.
	Registered bool `json:"registered"`
}

// prepareEmbedded creates or reads the data directory, and completes c's flags from it.
func prepareEmbedded(c *paymentsCmd, set *assembly) (e *embedded, err error) {
	e = &embedded{paymentsCmd: c, set: set}
	if e.program, err = findCoordinator(); err != nil {
		return nil, err
	}
	if err := e.lock(); err != nil {
		return nil, err
	}
	// Another coordinator at one of these would otherwise be taken for this one.
	for flag, address := range map[string]string{"--admin-addr": c.Embedded.AdminAddr, "--http-addr": c.Embedded.HTTPAddr, "--grpc-addr": c.Embedded.GRPCAddr} {
		if err := checkFree(address); err != nil {
			return nil, fmt.Errorf("%s: %w; if no server listens there, an outgoing connection has the port, and may free it within a minute", flag, err)
		}
	}
	c.Region = cmp.Or(c.Region, "east")
	c.RegionsFile = e.path("regions.yaml")
	c.Coordinator = c.Embedded.GRPCAddr
	c.topicPartitions = 1
	if err := e.loadState(); err != nil {
		return nil, err
	}
	c.GatewayListen = cmp.Or(c.GatewayListen, e.state.Gateway)
	if len(c.DB) == 0 {
		c.DB = []string{"sqlite:" + e.path("payments")}
	}
	if c.SigningKey != "" {
		return e, nil
	}
	c.SigningKey = e.path("signing.pem")
	if _, err := os.Stat(c.SigningKey); !errors.Is(err, fs.ErrNotExist) || e.state.Registered {
		return e, err
	}
	return e, createSigningKey(c.SigningKey)
}

func (e *embedded) path(name string) string { return filepath.Join(e.Embedded.DataDir, name) }

func (e *embedded) lock() error {
	if err := os.MkdirAll(e.Embedded.DataDir, 0o700); err != nil {
		return err
	}
	dir, err := os.Open(e.Embedded.DataDir)
	if err != nil {
		return err
	}
	e.set.onClose(dir.Close)
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("another process is using it: %w", err)
	}
	return nil
}

func (e *embedded) loadState() error {
	flags := map[string]string{
		"--region": e.Region, "--listen": e.Listen, "--gateway-listen": e.GatewayListen, "--admin-addr": e.Embedded.AdminAddr, "--grpc-addr": e.Embedded.GRPCAddr,
		"--participant": e.Participant, "--gateway-participant": e.GatewayParticipant,
	}
	text, err := os.ReadFile(e.path(embeddedFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = e.newState()
	} else if err == nil && (json.Unmarshal(text, &e.state) != nil || slices.Contains([]string{e.state.Arbiter, e.state.Peer, e.state.Broker, e.state.Gateway}, "")) {
		err = fmt.Errorf("%s is damaged; %s", embeddedFile, restoreHint)
	}
	if err != nil {
		return err
	}
	if !e.state.Registered {
		e.state.Flags = flags
		e.state.OwnDB = len(e.DB) == 0
		regions := fmt.Sprintf("arbiter: [%q]\nregions:\n  %q: {grpc: [%q], admin: [%q], kafka: [%q]}\n",
			e.state.Arbiter, e.Region, e.Embedded.GRPCAddr, "http://"+e.Embedded.AdminAddr, e.state.Broker)
		return errors.Join(e.saveState(), writeFile(e.RegionsFile, regions))
	}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if flags[name] != e.state.Flags[name] {
			return fmt.Errorf("it was set up with %s %q, not %q; use the same value", name, e.state.Flags[name], flags[name])
		}
	}
	if e.state.OwnDB != (len(e.DB) == 0) {
		return errors.New("--db differs from its first start, so its paid orders would be unknown")
	}
	return nil
}

func (e *embedded) newState() error {
	for _, name := range []string{"regions.yaml", "arbiter", "coordinator", "payments"} {
		if _, err := os.Stat(e.path(name)); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("it has %s but no %s; if this command has not created the directory, choose an empty one; otherwise %s", name, embeddedFile, restoreHint)
		}
	}
	// The ports are kept, so they are chosen above the range that Linux gives to outgoing connections.
	var free []string
	for _, offset := range rand.Perm(4000) {
		if address := fmt.Sprint("127.0.0.1:", 61000+offset); checkFree(address) == nil {
			free = append(free, address)
		}
		if len(free) == 4 {
			e.state = embeddedState{Arbiter: free[0], Peer: free[1], Broker: free[2], Gateway: free[3]}
			return nil
		}
	}
	return errors.New("no loopback port from 61000 to 64999 is free")
}

func checkFree(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}

func (e *embedded) saveState() error {
	text, err := json.MarshalIndent(e.state, "", "  ")
	if err != nil {
		return err
	}
	return errors.Join(writeFile(e.path(embeddedFile+spareSuffix), string(text)), writeFile(e.path(embeddedFile), string(text)))
}
