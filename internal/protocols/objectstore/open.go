package objectstore

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"

	"peregrine/internal/seams/objects"
)

// Options describe a repository.
type Options struct {
	// To is "s3://bucket/prefix", or the name of a folder. The other fields are for S3.
	To                     string
	Endpoint, Region       string
	Authorities            string // certificates in PEM form; empty: those of the system
	CredentialsFile        string
	Addressing             string // "path" or "virtual"; empty: by the endpoint
	Encryption             string // "AES256" or "aws:kms"; empty: the bucket's default
	KMSKeyID, StorageClass string
	// Instance allows requests to the identity service of the machine or container.
	Instance bool
	// Getenv reads the environment.
	Getenv func(name string) string

	// dial, if set, makes all connections, without TLS or a proxy. It is for tests.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// addresses, if set, replaces those of the machine. It is for tests.
	addresses []net.Addr
}

// Open returns a store and its name for logs. It makes no request, and touches no file.
func Open(o Options) (store objects.Store, name string, err error) {
	if rest, ok := strings.CutPrefix(o.To, "s3://"); ok {
		return openBucket(&o, rest)
	}
	if strings.Contains(o.To, "://") || strings.TrimSpace(o.To) == "" {
		return nil, "", errors.New(`the repository of a backup is "s3://bucket/prefix", or a folder`)
	}
	dir, err := filepath.Abs(o.To)
	return folder{dir}, dir, err
}
