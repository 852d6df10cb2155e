package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"peregrine/internal/seams/objects"
)

// bucket is a prefix in an S3 bucket.
type bucket struct {
	client       *minio.Core
	name, prefix string // the prefix is empty, or ends with a slash
	secure       bool
	putOptions   minio.PutObjectOptions
	listsV1      atomic.Bool // the store lacks version 2 of listings
	oneByOne     atomic.Bool // the store has refused to remove many objects with one request
}

const (
	attempts = 3
	// A call ends after callTimeout and the time for its bytes at the slowest rate.
	callTimeout = 2 * time.Minute
	slowestRate = 64 << 10
	// answerTimeout is the time from the end of a request to the beginning of its answer.
	answerTimeout = 30 * time.Second
)

func openBucket(o *Options, rest string) (objects.Store, string, error) {
	name, prefix, _ := strings.Cut(rest, "/")
	if strings.ContainsAny(name, "@:") || s3utils.CheckValidBucketName(name) != nil {
		return nil, "", errors.New(`the name of the bucket is invalid: write "s3://bucket/prefix", without keys`)
	}
	b := &bucket{name: name}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		b.prefix = prefix + "/"
	}
	o.Endpoint = cmp.Or(o.Endpoint, o.Getenv("AWS_ENDPOINT_URL_S3"), o.Getenv("AWS_ENDPOINT_URL"))
	named, aws := atAWS(o.Endpoint)
	region := cmp.Or(o.Region, named, o.Getenv("AWS_REGION"), o.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
	u, err := url.Parse(cmp.Or(o.Endpoint, defaultEndpoint(region, o.addresses)))
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || u.User != nil ||
		strings.Trim(u.Path, "/")+u.RawQuery != "" {
		return nil, "", errors.New(`the endpoint or the region is invalid: an endpoint has a scheme and a host, such as "https://s3.example.com"`)
	}
	transport, err := newTransport(o)
	if err != nil {
		return nil, "", err
	}
	b.secure = u.Scheme == "https"
	lookup, known := lookups[o.Addressing]
	if !known {
		return nil, "", errors.New("addressing must be path or virtual")
	}
	if b.putOptions, err = putOptionsOf(o); err != nil {
		return nil, "", err
	}
	keys := credentials.New(provider(o, region, transport))
	b.client, err = minio.NewCore(u.Host, &minio.Options{Creds: keys, Secure: b.secure, Region: region, MaxRetries: attempts,
		BucketLookup: lookup, Transport: &corrector{next: transport, aws: aws, region: region, keys: keys}})
	if err != nil {
		return nil, "", err
	}
	b.client.SetS3EnableDualstack(strings.Contains(u.Host, "dualstack")) // private networks do not resolve those names
	return unenforced{b}, strings.TrimSuffix("s3://"+name+"/"+b.prefix, "/") + " at " + u.Host, nil
}

var lookups = map[string]minio.BucketLookupType{
	"": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
}

func putOptionsOf(o *Options) (put minio.PutObjectOptions, err error) {
	put = minio.PutObjectOptions{DisableContentSha256: true, ContentType: "application/octet-stream", StorageClass: o.StorageClass}
	switch o.Encryption {
	case "AES256":
		put.ServerSideEncryption = encrypt.NewSSE()
	case "aws:kms":
		put.ServerSideEncryption, err = encrypt.NewSSEKMS(o.KMSKeyID, nil)
	}
	return put, err
}

func newTransport(o *Options) (*http.Transport, error) {
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12}, TLSHandshakeTimeout: 10 * time.Second,
		ResponseHeaderTimeout: answerTimeout, MaxIdleConnsPerHost: 16, IdleConnTimeout: 90 * time.Second, DisableCompression: true,
	}
	if o.dial != nil {
		t.Proxy = nil
		t.DialContext = o.dial
		t.DialTLSContext = o.dial
	}
	if o.Authorities != "" {
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(o.Authorities)) {
			return nil, errors.New("ca_file has no certificate in PEM form")
		}
	}
	return t, nil
}

func limited(ctx context.Context, bytes int64) (context.Context, func()) {
	return context.WithTimeout(ctx, callTimeout+time.Duration(bytes/slowestRate)*time.Second)
}

// fullCodes are the codes with which stores refuse a write beyond a quota.
var fullCodes = []string{"QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull"}

// explain adds the code and the status to an error of the store, and bounds its text.
func explain(err error) error {
	r, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return err
	}
	if r.StatusCode == 0 { // the library has made the error, or has found it in an answer with the status 200
		return fmt.Errorf("the store's answer is unusable: %.60s: %.300q", r.Code, r.Message)
	}
	err = fmt.Errorf("the store answers %d %.60s: %.300q", r.StatusCode, r.Code, r.Message)
	if r.StatusCode == http.StatusInsufficientStorage || slices.Contains(fullCodes, r.Code) {
		return fmt.Errorf("%w: %w", objects.ErrFull, err)
	}
	if slices.Contains(busyStatuses, r.StatusCode) || slices.Contains(busyCodes, r.Code) {
		return classified{err, objects.ErrBusy}
	}
	return classified{err, objects.ErrRefused}
}

// These answers ask for a later attempt.
var (
	busyStatuses = []int{408, 429, 499, 500, 502, 503, 504, 520, 521, 522, 523, 524}
	busyCodes    = []string{"RequestTimeout", "SlowDown", "Throttling"}
)

// classified is an error that also counts as one of package objects, without its text.
type classified struct {
	error
	class error
}

func (e classified) Unwrap() []error { return []error{e.error, e.class} }

func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	ctx, stop := limited(ctx, int64(len(data)))
	defer stop()
	sum := md5.Sum(data)
	signed := ""
	if !b.secure {
		hash := sha256.Sum256(data)
		signed = hex.EncodeToString(hash[:])
	}
	content := &borrowed{reader: bytes.NewReader(data)}
	defer content.end()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, content, int64(len(data)), base64.StdEncoding.EncodeToString(sum[:]), signed,
		b.putOptions)
	return explain(err)
}

// borrowed reads bytes until end is called. net/http may go on reading a body after its request has failed.
type borrowed struct {
	mu     sync.Mutex // guards reader
	reader *bytes.Reader
}

func (r *borrowed) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reader.Read(p)
}

// Seek lets the library repeat a request.
func (r *borrowed) Seek(offset int64, whence int) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reader.Seek(offset, whence)
}

func (r *borrowed) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reader.Reset(nil)
}

func (b *bucket) Get(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	return b.read(ctx, name, offset, size, nil)
}

// Fill implements objects.Filler.
func (b *bucket) Fill(ctx context.Context, name string, offset int64, data []byte) (int, error) {
	got, err := b.read(ctx, name, offset, int64(len(data)), data)
	return len(got), err
}

// read repeats a request whose body breaks off, which the library does not. into is nil, or has size bytes.
func (b *bucket) read(ctx context.Context, name string, offset, size int64, into []byte) (data []byte, err error) {
	for again, n := true, 0; again && n < attempts && (n == 0 || ctx.Err() == nil); n++ {
		data, again, err = b.get(ctx, name, offset, size, into)
	}
	return data, err
}

func (b *bucket) get(ctx context.Context, name string, offset, size int64, into []byte) (data []byte, again bool, err error) {
	ctx, stop := limited(ctx, cmp.Or(size, 16<<20))
	defer stop()
	var o minio.GetObjectOptions
	if size > 0 {
		if err := o.SetRange(offset, offset+size-1); err != nil {
			return nil, false, err
		}
	}
	body, info, header, err := b.client.GetObject(ctx, b.name, b.prefix+name, o)
	switch code := minio.ToErrorResponse(err).Code; {
	case code == minio.NoSuchKey:
		return nil, false, objects.ErrNotFound
	case code == "InvalidObjectState": // it is archived
		return nil, false, classified{explain(err), objects.ErrUnreadable}
	case code == "InvalidRange":
		return nil, false, nil
	case err != nil:
		return nil, false, explain(err)
	}
	defer body.Close()
	if offset > 0 && header.Get("Content-Range") == "" {
		return nil, false, errors.New("the store ignores the header Range")
	}
	if into != nil {
		n := 0
		for got := 0; n < len(into) && err == nil; n += got {
			got, err = body.Read(into[n:])
		}
		if err == io.EOF { // a body that breaks off has another error
			err = nil
		}
		return into[:n], err != nil, err
	}
	var buffer bytes.Buffer
	buffer.Grow(int(min(max(info.Size, 0), 32<<20)) + bytes.MinRead)
	_, err = buffer.ReadFrom(io.LimitReader(body, cmp.Or(size, objectMax)))
	return buffer.Bytes(), err != nil, err
}

func (b *bucket) List(ctx context.Context, folder string) (list []objects.Info, err error) {
	ctx, stop := limited(ctx, 32<<20)
	defer stop()
	options := minio.ListObjectsOptions{Prefix: b.prefix + folder + "/", Recursive: true, FetchOwner: new(false), UseV1: b.listsV1.Load()}
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		if !options.UseV1 && minio.ToErrorResponse(o.Err).Code == minio.NotImplemented {
			b.listsV1.Store(true)
			return b.List(ctx, folder)
		}
		if o.Err != nil {
			return nil, explain(o.Err)
		}
		list = append(list, objects.Info{Name: strings.TrimPrefix(o.Key, b.prefix), Size: o.Size, Modified: o.LastModified})
	}
	return list, ctx.Err() // the library ends a listing silently with its context
}

func (b *bucket) Delete(ctx context.Context, names []string) error {
	if len(names) > 1 && !b.oneByOne.Load() && b.deleteMany(ctx, names) == nil {
		return nil
	}
	for _, name := range names {
		ctx, stop := limited(ctx, 0)
		err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
		stop()
		if err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchKey {
			return explain(err)
		}
	}
	return nil
}

// deleteMany removes up to 1,000 objects with each request. Some stores do not have that request.
func (b *bucket) deleteMany(ctx context.Context, names []string) error {
	ctx, stop := limited(ctx, 0)
	defer stop()
	list := make([]minio.ObjectInfo, len(names))
	for i, name := range names {
		list[i].Key = b.prefix + name
	}
	results, err := b.client.RemoveObjectsWithIter(ctx, b.name, slices.Values(list), minio.RemoveObjectsOptions{})
	if err != nil {
		return err
	}
	for r := range results {
		if r.Err != nil {
			b.oneByOne.Store(minio.ToErrorResponse(r.Err).Code == minio.NotImplemented)
			return r.Err
		}
	}
	return ctx.Err()
}
