package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestAMissingArbiterCertificateIsNamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := arbiter.Member{Name: "a", Dir: dir, Client: arbitertest.FreeAddr(t), Peer: arbitertest.FreeAddr(t), Cert: dir + "/member", Key: dir + "/member", CA: dir + "/ca"}
	m.Cluster = []string{"a=" + m.Peer}
	regions := fmt.Appendf(nil, `{arbiter: [%q], arbiter-ca: %q, regions: {east: {grpc: ["127.0.0.1:1"], admin: ["http://127.0.0.1:1"], kafka: ["127.0.0.1:1"]}}}`, m.Client, m.CA)
	for file, content := range map[string][]byte{m.CA: writeCertificate(t, m.Cert, "member", "admin"), dir + "/regions.yaml": regions} {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	running, err := arbiter.Start(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	var out strings.Builder
	for range 10 { // On a busy machine the diagnosis itself can time out.
		out.Reset()
		run(t.Context(), []string{"region", "history", "--context", dir + "/regions.yaml", "--timeout", "500ms"}, &out, &out, func(string) string { return "" })
		if strings.Contains(out.String(), "arbiter-cert") && !strings.Contains(out.String(), "majority") {
			return
		}
	}
	t.Errorf("the error does not name the certificate: %s", &out)
}
