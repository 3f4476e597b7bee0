package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/localca"
)

func TestATruncatedAuditIsDetected(t *testing.T) {
	t.Parallel()
	w := left(t)
	rows := func() []arbiter.Row {
		rows, err := w.arbiter.List(t.Context(), "audit", "")
		if err != nil {
			t.Fatal(err)
		}
		return rows
	}
	before := len(rows())
	w.must(strings.Fields(failOverEast + " --slots 0")...)
	words := strings.Fields(w.must("region", "history"))
	withHead := "region history --expect-head " + words[len(words)-1]
	w.expect(withHead, exitOK, "the hash chain is intact")
	for _, row := range slices.Backward(rows()[before:]) {
		if err := w.arbiter.Delete(t.Context(), "audit", row.Key, row.Rev); err != nil {
			t.Fatal(err)
		}
		w.expect(withHead, exitFailure, "truncated")
	}
	w.expect("region history", exitFailure, "no line for operation")
}

// writeCertificate writes a self-signed certificate and its key to one file, and returns the certificate's PEM.
func writeCertificate(t *testing.T, file, name, unit string) []byte {
	issued, err := localca.Issue(nil, localca.Loopback(name, unit))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, slices.Concat(issued.CertPEM, issued.KeyPEM), 0o600); err != nil {
		t.Fatal(err)
	}
	return issued.CertPEM
}

func TestTheAuditNamesTheCertificateAndAViewerOnlyReads(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := arbiter.Member{Name: "a", Dir: dir, Client: arbitertest.FreeAddr(t), Peer: arbitertest.FreeAddr(t), Cert: dir + "/ann", Key: dir + "/ann", CA: dir + "/ca"}
	m.Cluster = []string{"a=" + m.Peer}
	written := os.WriteFile(m.CA, slices.Concat(writeCertificate(t, dir+"/ann", "ann", "admin"), writeCertificate(t, dir+"/watcher", "watcher", "viewer")), 0o600)
	running, err := arbiter.Start(t.Context(), m)
	if err := errors.Join(written, err); err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	as := func(name string) *world {
		const region = `{grpc: ["127.0.0.1:1"], admin: ["http://127.0.0.1:1"], kafka: ["127.0.0.1:1"]}`
		w := &world{t: t, file: dir + "/" + name + ".yaml"}
		if err := os.WriteFile(w.file, fmt.Appendf(nil, "arbiter: [%q]\narbiter-ca: %s\narbiter-cert: %[3]s\narbiter-key: %[3]s\nregions: {east: %s, west: %s}\n",
			m.Client, m.CA, dir+"/"+name, region, strings.ReplaceAll(region, `:1"`, `:2"`)), 0o600); err != nil {
			t.Fatal(err)
		}
		return w
	}
	watcher := as("watcher")
	watcher.expect("region init", exitFailure, `1": rpc error: code = PermissionDenied`, "is a viewer's")
	as("ann").must("region", "init", "--who", "someone-else")
	watcher.expect("region history", exitOK, "ann (note: someone-else)")
	watcher.must("drift", "list")
	watcher.must("participant", "list")
}
