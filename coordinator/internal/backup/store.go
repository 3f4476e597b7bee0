package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/tink-crypto/tink-go/v2/tink"
)

// Store holds the files of one backup.
type Store struct {
	files
	// Keys encrypts the backup. It is nil for an unencrypted one.
	Keys tink.DeterministicAEAD
}

type files interface {
	Empty(ctx context.Context) (bool, error)
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	// Open returns fs.ErrNotExist for a missing file.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
}

// S3 is how to reach an S3 service. Nothing is looked up elsewhere, such as in instance metadata.
type S3 struct {
	Endpoint, Region                   string
	AccessKey, SecretKey, SessionToken string
}

// OpenStore returns the store at a directory or at s3://BUCKET/PREFIX.
func OpenStore(location string, s3 S3) (Store, error) {
	opened, err := openFiles(location, s3)
	return Store{files: opened}, err
}

func openFiles(location string, s3 S3) (files, error) {
	rest, isS3 := strings.CutPrefix(location, "s3://")
	if !isS3 {
		if location == "" || strings.Contains(location, "://") {
			return nil, fmt.Errorf("%q is neither a directory nor s3://BUCKET/PREFIX", location)
		}
		return directory(location), nil
	}
	name, prefix, _ := strings.Cut(rest, "/")
	if prefix = strings.Trim(prefix, "/"); name == "" || prefix == "" {
		return nil, fmt.Errorf("%q needs a bucket and a prefix: s3://BUCKET/PREFIX", location)
	}
	endpoint, err := url.Parse(s3.Endpoint)
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return nil, errors.New("an s3:// location requires --s3-endpoint with an http:// or https:// URL")
	}
	if s3.AccessKey == "" || s3.SecretKey == "" {
		return nil, errors.New("an s3:// location requires AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds: credentials.NewStaticV4(s3.AccessKey, s3.SecretKey, s3.SessionToken), Secure: endpoint.Scheme == "https", Region: s3.Region,
	})
	if err != nil {
		return nil, err
	}
	return bucket{client, name, prefix + "/"}, nil
}

type directory string

func (d directory) Empty(context.Context) (bool, error) { return isEmptyDir(string(d)) }

func (d directory) Put(_ context.Context, name string, content io.Reader, _ int64) error {
	return createFile(filepath.Join(string(d), name), copyFrom(content))
}

func (d directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), name))
}

type bucket struct {
	client       *minio.Client
	name, prefix string
}

func (b bucket) Empty(ctx context.Context) (bool, error) {
	for object := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix, Recursive: true}) {
		return false, b.explain(object.Err)
	}
	return true, ctx.Err()
}

func (b bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	// Buckets with Object Lock refuse uploads without a checksum.
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, content, size, minio.PutObjectOptions{SendContentMd5: true})
	return b.explain(err)
}

func (b bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	content, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, fs.ErrNotExist
	}
	return content, b.explain(err)
}

func (b bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("S3 bucket %s: %w", b.name, err)
}
