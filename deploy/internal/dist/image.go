package main

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

const nonRoot = 65532

// image builds an OCI archive with no base image. Keep deploy/Dockerfile the same.
func (r release) image() ([]byte, error) {
	layer, err := r.layer()
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err := mutate.ConfigFile(base, &v1.ConfigFile{
		OS: "linux", Architecture: r.arch, Created: v1.Time{Time: r.committed}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			User: "65532:65532", Entrypoint: []string{"/usr/bin/lockstep"}, Cmd: []string{"--help"}, WorkingDir: "/data",
			Env:    []string{"PATH=/usr/bin", "ZONEINFO=/usr/share/zoneinfo.zip"},
			Labels: map[string]string{"org.opencontainers.image.version": r.version},
		},
	})
	if err != nil {
		return nil, err
	}
	if image, err = mutate.AppendLayers(image, layer); err != nil {
		return nil, err
	}
	dir := filepath.Join(r.bin, "oci-"+r.arch)
	index, err := layout.Write(dir, empty.Index)
	if err != nil {
		return nil, err
	}
	names := map[string]string{"org.opencontainers.image.ref.name": r.version, "io.containerd.image.name": "localhost/lockstep:" + r.version}
	if err := index.AppendImage(image, layout.WithAnnotations(names), layout.WithPlatform(v1.Platform{OS: "linux", Architecture: r.arch})); err != nil {
		return nil, err
	}
	var files []file
	if err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, file{name: name, source: filepath.Join(dir, name), mode: 0o644})
		}
		return err
	}); err != nil {
		return nil, err
	}
	return r.tar(files)
}

func (r release) layer() (v1.Layer, error) {
	goroot, err := output("go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	files := []file{{name: "data", mode: 0o700, owner: nonRoot}, {name: "tmp", mode: 0o1777}}
	for _, dir := range []string{"etc", "etc/ssl", "etc/ssl/certs", "usr", "usr/bin", "usr/share"} {
		files = append(files, file{name: dir, mode: 0o755})
	}
	files = append(files,
		file{name: "etc/ssl/certs/ca-certificates.crt", source: r.caBundle, mode: 0o644},
		file{name: "usr/share/zoneinfo.zip", source: filepath.Join(goroot, "lib/time/zoneinfo.zip"), mode: 0o644})
	data, err := r.tar(append(files, r.binaries("usr/bin", programs[:2])...)) // without the fault injector
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
}
