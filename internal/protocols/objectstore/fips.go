package objectstore

import (
	"context"
	"crypto/fips140"

	"peregrine/internal/seams/objects"
)

// unenforced keeps a bucket from panicking in FIPS 140-only mode. S3 has MD5 checksums, a signature may have a short secret, and the
// cache of an SSO login is named by SHA-1. TLS still uses only approved algorithms.
type unenforced struct{ bucket *bucket }

func (u unenforced) Put(ctx context.Context, name string, data []byte) (err error) {
	fips140.WithoutEnforcement(func() { err = u.bucket.Put(ctx, name, data) })
	return err
}

func (u unenforced) Get(ctx context.Context, name string, offset, size int64) (data []byte, err error) {
	fips140.WithoutEnforcement(func() { data, err = u.bucket.Get(ctx, name, offset, size) })
	return data, err
}

// Fill implements objects.Filler.
func (u unenforced) Fill(ctx context.Context, name string, offset int64, data []byte) (n int, err error) {
	fips140.WithoutEnforcement(func() { n, err = u.bucket.Fill(ctx, name, offset, data) })
	return n, err
}

func (u unenforced) List(ctx context.Context, folder string) (list []objects.Info, err error) {
	fips140.WithoutEnforcement(func() { list, err = u.bucket.List(ctx, folder) })
	return list, err
}

func (u unenforced) Delete(ctx context.Context, names []string) (err error) {
	fips140.WithoutEnforcement(func() { err = u.bucket.Delete(ctx, names) })
	return err
}
