package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretsComeFromFilesAndAreNotShown(t *testing.T) {
	const address = "postgres://u:hunter2@db/j"
	file := filepath.Join(t.TempDir(), "secret")
	for content, valid := range map[string]bool{address: true, "\ufeff" + address + "\r\n  \r\n": true, "\n": false, address + "\nmore": false, "\xff\xfep\x00": false} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := (&Config{JournalUrlFile: file, RegistryFile: file, PyroscopeUrlFile: file, AlertWebhookFile: file}).WithSecrets()
		if (err == nil) != valid || valid && c.JournalUrl+c.Registry+c.PyroscopeUrl+c.AlertWebhook != strings.Repeat(address, 4) {
			t.Errorf("%q: got %q, %v", content, c.JournalUrl, err)
		}
		if strings.Contains(fmt.Sprint(c.Print(), err), "hunter2") {
			t.Errorf("%q: the password is shown", content)
		}
	}
	got := strings.Join(RedactArgs([]string{"serve", "--journal-url", address, "--pyroscope-url=" + address, "--region", "east"}), " ")
	if want := "serve --journal-url redacted --pyroscope-url=redacted --region east"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWildcardIsNotAdvertised(t *testing.T) {
	for _, address := range []string{"0.0.0.0:1", "[::]:1", ":1"} {
		c := Config{EtcdEndpoints: []string{"etcd:2379"}, GrpcAddr: address}
		if c.CheckAdvertised() == nil {
			t.Errorf("%s was accepted without --advertise-grpc", address)
		}
		if c.AdvertiseGrpc = address; !strings.Contains(fmt.Sprint(c.Check()), "wildcard") {
			t.Errorf("--advertise-grpc %s was accepted", address)
		}
	}
}
