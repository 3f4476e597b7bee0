//go:build infra

package deploytest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

// release returns the path of a file that make dist has built, and its version.
func release(t *testing.T, suffix string) (path, version string) {
	suffix = "_linux_" + runtime.GOARCH + suffix
	for _, name := range strings.Fields(read(t, source(t, "dist/SHA256SUMS"))) {
		if rest, ok := strings.CutSuffix(name, suffix); ok {
			return source(t, "dist/"+name), strings.TrimPrefix(rest, "lockstep_")
		}
	}
	t.Fatalf("dist has no *%s; run make test-deploy", suffix)
	return "", ""
}

// image is the unpacked release image.
type image struct{ runc, bundle string }

func unpackImage(t *testing.T) image {
	tools, dir := testtools.Debian(t, "runc", "umoci"), t.TempDir()
	archive, version := release(t, ".oci.tar")
	run(t, "tar", "-xf", archive, "-C", dir)
	run(t, filepath.Join(tools, "usr/bin/umoci"), "unpack", "--image", dir+":"+version, filepath.Join(dir, "bundle"))
	return image{filepath.Join(tools, "usr/sbin/runc"), filepath.Join(dir, "bundle")}
}

// container runs the image as the image's user, with a read-only root, on the host's network.
type container struct {
	entrypoint, args, env []string
	mounts                map[string]string // host paths by target; "" is a new writable directory
	// writable marks the mounts with a source that are not read-only.
	writable map[string]bool
}

// command returns runc's arguments.
func (im image) command(t *testing.T, c container) []string {
	var spec map[string]any
	must(t, json.Unmarshal([]byte(read(t, filepath.Join(im.bundle, "config.json"))), &spec))
	process, linux := spec["process"].(map[string]any), spec["linux"].(map[string]any)
	if uid := process["user"].(map[string]any)["uid"]; uid != 65532.0 {
		t.Fatalf("the image runs as user %v", uid)
	}
	if c.entrypoint == nil {
		c.entrypoint = []string{process["args"].([]any)[0].(string)}
	}
	for _, variable := range process["env"].([]any) {
		c.env = append(c.env, variable.(string))
	}
	process["args"], process["env"], process["terminal"], process["capabilities"] = append(c.entrypoint, c.args...), c.env, false, map[string]any{}
	spec["root"] = map[string]any{"path": filepath.Join(im.bundle, "rootfs"), "readonly": true}
	linux["namespaces"] = []map[string]string{{"type": "pid"}, {"type": "mount"}, {"type": "ipc"}, {"type": "uts"}}
	for target, from := range c.mounts {
		mode := "ro"
		if from == "" || c.writable[target] {
			from, mode = cmp.Or(from, t.TempDir()), "rw"
			must(t, os.Chown(from, 65532, 65532))
		}
		spec["mounts"] = append(spec["mounts"].([]any), map[string]any{"destination": target, "source": from, "type": "bind", "options": []string{"bind", mode}})
	}
	raw, err := json.Marshal(spec)
	dir := t.TempDir()
	must(t, errors.Join(err, os.WriteFile(filepath.Join(dir, "config.json"), raw, 0o600)))
	return []string{"--root", filepath.Join(dir, "state"), "run", "--bundle", dir, "lockstep-" + rand.Text()}
}
