package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
)

// file is an entry of a package. Without a source it is a directory.
type file struct {
	name, source string
	mode         int64
	owner        int
}

func (r release) archive() ([]byte, error) {
	files, err := r.manual(r.name())
	if err != nil {
		return nil, err
	}
	return r.tarGzip(append(files, r.binaries(r.name()+"/bin", programs)...))
}

func (r release) tarGzip(files []file) ([]byte, error) {
	plain, err := r.tar(files)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

func (r release) tar(files []file) (_ []byte, err error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		header := &tar.Header{Typeflag: tar.TypeDir, Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, ModTime: r.committed}
		var data []byte
		if f.source != "" {
			if data, err = os.ReadFile(f.source); err != nil {
				return nil, err
			}
			header.Typeflag, header.Size = tar.TypeReg, int64(len(data))
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(data); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return out.Bytes(), err
}
