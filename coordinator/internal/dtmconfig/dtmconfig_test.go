package dtmconfig

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const sample = `Store: {Driver: mysql, Password: secret, FinishedDataExpire: 9999999}
MicroService:
  Driver: 'dtm-driver-kratos'
  Target: 'discovery://a:1,b:2/dtmservice?user=u&password=p'
  EndPoint: 'grpc://dtm:36790,http://dtm:36789'
TimeoutToFail: 120
requesttimeout: 10
AlertWebHook: ''
LogLevel: WARN
`

func TestConvert(t *testing.T) {
	const want = "map[advertise-grpc:dtm:36790 data-dir:/var/lib/lockstep embedded:true keep-finished:9999999s keep-outcomes:9999999s log-level:warn " +
		"register-as:dtmservice registry:etcd://a:1,b:2?user=u&password=p timeout-to-fail:120s]"
	for _, file := range []string{sample, "\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n"), "---\n" + sample + "---\n"} {
		got, err := Convert(strings.NewReader(file))
		skipped := fmt.Sprint(got.Skipped)
		if err != nil || fmt.Sprint(got.Settings) != want || len(got.Skipped) != 3 || !strings.Contains(skipped, "requesttimeout") || strings.Contains(skipped, "secret") {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

func TestBadFilesNameTheCause(t *testing.T) {
	for file, cause := range map[string]string{
		"HttpPort: 70000": "HttpPort", "RequestTimeout: 3s": "integer", "LogLevel: loud": "LogLevel", "": "empty", "- a": "mapping", "embedded: true": "none of its keys",
		"HttpPort: 1\nHttpPort: 2": "already defined", "HttpPort: 1\n---\nHttpPort: 2": "more than one", strings.Repeat("#", maxFileBytes+1): "1 MiB",
		"MicroService: {Driver: dtm-driver-gozero, Target: 'etcd://a:1'}": "MicroService.Target",
	} {
		if _, err := Convert(strings.NewReader(file)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%.40s: %v, want %q", file, err, cause)
		}
	}
}

func TestJoinRegion(t *testing.T) {
	file := filepath.Join(t.TempDir(), "regions.yaml")
	const regions = "arbiter: [a:1]\nregions:\n  east: {grpc: [e:2], admin: ['http://e:3'], kafka: [k:4]}\n  west: {grpc: [w:2], admin: ['http://w:3'], kafka: [k:5]}\n"
	if err := os.WriteFile(file, []byte(regions), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := Convert(strings.NewReader("GrpcPort: 9"))
	if err := errors.Join(err, got.JoinRegion(file, "east")); err != nil {
		t.Fatal(err)
	}
	want := "map[admin-addr:e:3 data-dir:/var/lib/lockstep embedded:true grpc-addr:e:2 region:east regions-file:" + file + " survive:region]"
	if fmt.Sprint(got.Settings) != want || len(got.Skipped) != 1 {
		t.Errorf("%+v", got)
	}
	if err := got.JoinRegion(file, "north"); err == nil || !strings.Contains(err.Error(), "only [east west]") {
		t.Errorf("an unknown region: %v", err)
	}
}
