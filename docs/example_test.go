package docs_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
	"github.com/tink-crypto/tink-go/v2/daead"
	"github.com/tink-crypto/tink-go/v2/insecurecleartextkeyset"
	"github.com/tink-crypto/tink-go/v2/keyset"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// TestTheExampleOfTwoRegionsIsLoaded: what deploy/example shows is what the programs take, once the files that it names are there.
func TestTheExampleOfTwoRegionsIsLoaded(t *testing.T) {
	etc := t.TempDir()
	for _, from := range []string{"regions", "coordinator-east", "coordinator-west"} {
		raw, err := os.ReadFile("../deploy/example/" + from + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(etc, from+".yaml"), []byte(strings.ReplaceAll(string(raw), "/etc/lockstep", etc)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeKeyset(t, filepath.Join(etc, "keyset.json"))
	f, err := topology.Load(filepath.Join(etc, "regions.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if len(f.Arbiter) != 3 || f.ArbiterCa == "" || f.ArbiterCert == "" {
		t.Errorf("an arbiter of %d members in an example of three failure domains, TLS by %q and %q", len(f.Arbiter), f.ArbiterCa, f.ArbiterCert)
	}
	if f.AdminCa == "" || f.AdminCert == "" || f.BranchCa == "" {
		t.Errorf("the command line could ask neither coordinators nor participants of a private CA: admin by %q and %q, branches by %q", f.AdminCa, f.AdminCert, f.BranchCa)
	}
	for _, region := range []string{"east", "west"} {
		values, err := config.ReadFile(filepath.Join(etc, "coordinator-"+region+".yaml"))
		if err != nil {
			t.Fatal(err)
		}
		var args []string
		for key, v := range values {
			args = append(args, "--"+key+"="+v)
			if strings.HasPrefix(v, etc) && key != "regions-file" && key != "keyset" {
				if err := os.WriteFile(v, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		c := &config.Config{}
		parser, err := kong.New(c)
		if err == nil {
			_, err = parser.Parse(args)
		}
		if err == nil {
			err = c.Check()
		}
		if err != nil {
			t.Errorf("coordinator-%s.yaml: %v", region, err)
		}
		if !c.SurvivesRegion() {
			t.Errorf("coordinator-%s.yaml lacks survive: region", region)
		}
		if warnings := c.AccessWarnings(); !c.Authenticates() || len(warnings) > 0 {
			t.Errorf("coordinator-%s.yaml leaves protections off: %q", region, warnings)
		}
		if c.Region != region || c.RegionsFile != filepath.Join(etc, "regions.yaml") || !slices.Contains(f.Regions[region].Grpc, c.AdvertiseGrpc) {
			t.Errorf("coordinator-%s.yaml is of region %q with %s, and advertises %s; the regions file has %v", region, c.Region, c.RegionsFile, c.AdvertiseGrpc, f.Regions[region].Grpc)
		}
	}
}

func writeKeyset(t *testing.T, path string) {
	handle, err := keyset.NewHandle(daead.AESSIVKeyTemplate())
	if err != nil {
		t.Fatal(err)
	}
	var content bytes.Buffer
	if err := errors.Join(insecurecleartextkeyset.Write(handle, keyset.NewJSONWriter(&content)), os.WriteFile(path, content.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}
