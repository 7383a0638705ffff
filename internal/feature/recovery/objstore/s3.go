package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// s3Store is a Store in an S3 bucket. No other package imports the S3 library.
type s3Store struct {
	connecting  sync.Mutex
	client      *minio.Core // set once, by connect
	region      string      // from the location or the variables; may be empty
	credentials renewingCredentials
	signing     *credentials.Credentials // the last result of credentials
	name        string                   // of the store's bucket
	prefix      string                   // of all objects, with a slash at the end; or empty
	sse         encrypt.ServerSide       // nil for the bucket's default
	part        int                      // s3Part, but for tests
	pause       time.Duration            // firstPause, but for tests
}

// s3Scheme is the scheme in the location of a bucket: s3://bucket/prefix?endpoint=URL&region=NAME.
const s3Scheme = "s3"

const amazonEndpoint = "https://s3.amazonaws.com"

var s3Settings = []string{"endpoint", "region", "sse", "sse-kms-key-id", "no-sign-request"}

// openS3 returns the Store at u. It sends nothing.
func openS3(u *url.URL) (Store, error) {
	settings, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, err
	}
	for name, values := range settings {
		if !slices.Contains(s3Settings, name) {
			return nil, fmt.Errorf("%q is not a bucket setting; the settings are %s", name, strings.Join(s3Settings, ", "))
		}
		if slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
			return nil, fmt.Errorf("%s has several values", name)
		}
	}
	if u.Host == "" || u.User != nil {
		return nil, errors.New("it must be s3://bucket/prefix, without a user")
	}
	b := &s3Store{name: u.Host, part: s3Part, pause: firstPause}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		b.prefix = prefix + "/"
	}
	if b.sse, err = encryption(settings); err != nil {
		return nil, err
	}
	b.region = cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if settings.Has("region") {
		b.region = settings.Get("region")
	}
	b.credentials.fetch = func(ctx context.Context) (aws.Credentials, error) { return fetchCredentials(ctx, b.region) }
	switch unsigned := settings.Get("no-sign-request"); {
	case !settings.Has("no-sign-request"):
		b.signing = credentials.New(&b.credentials)
	case unsigned == "true":
		b.signing = credentials.NewStaticV4("", "", "")
	default:
		return nil, fmt.Errorf("no-sign-request is %q, but can only be true", unsigned)
	}
	if settings.Has("endpoint") {
		if b.client, err = b.newClient(settings.Get("endpoint"), b.region); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// connect makes the client if the location has no endpoint. It precedes each request, and is not part of openS3, so
// that a profile which cannot be read yet stops only the archive, and not the member.
func (b *s3Store) connect(ctx context.Context) error {
	b.connecting.Lock()
	defer b.connecting.Unlock()
	if b.client != nil {
		return nil
	}
	settings, err := loadSettings(ctx)
	if err != nil {
		return fmt.Errorf("read the AWS settings: %w", err)
	}
	// A profile's region counts only beside its endpoint. At Amazon a bucket may be in any region, and the store tells it.
	endpoint, region := configuredEndpoint(ctx, settings, "S3")
	if b.client, err = b.newClient(cmp.Or(endpoint, amazonEndpoint), cmp.Or(b.region, region)); err != nil {
		return err
	}
	if endpoint == "" {
		b.client.SetS3EnableDualstack(true)
	}
	return nil
}

// newClient returns a client that sends its requests to an endpoint.
func (b *s3Store) newClient(endpoint, region string) (*minio.Core, error) {
	at, err := url.Parse(endpoint)
	if err != nil || at.Host == "" || at.Scheme != "http" && at.Scheme != "https" || strings.Trim(at.Path, "/") != "" {
		return nil, fmt.Errorf("the endpoint %q must be http:// or https:// with a host, and nothing else", endpoint)
	}
	transport, err := minio.DefaultTransport(at.Scheme == "https")
	if err != nil {
		return nil, err
	}
	transport.ResponseHeaderTimeout = 0 // it would count while the request is still in buffers; see watchdog
	client, err := minio.NewCore(at.Host, &minio.Options{
		Creds:      b.signing,
		Secure:     at.Scheme == "https",
		Region:     region,
		Transport:  checkedTransport{transport},
		MaxRetries: 1, // see retry
	})
	if err != nil {
		return nil, err
	}
	// The library would use the dual-stack name of an Amazon endpoint, which a private network may not serve.
	client.SetS3EnableDualstack(strings.Contains(at.Host, "dualstack."))
	return client, nil
}

// encryption returns how the store is asked to encrypt objects. The settings are named as in Amazon's command line.
func encryption(settings url.Values) (encrypt.ServerSide, error) {
	switch sse, key := settings.Get("sse"), settings.Get("sse-kms-key-id"); {
	case settings.Has("sse-kms-key-id") && (key == "" || sse != "aws:kms"):
		return nil, errors.New("sse-kms-key-id needs a value, and sse=aws:kms")
	case sse == "aws:kms":
		return encrypt.NewSSEKMS(key, nil)
	case sse == "AES256":
		return encrypt.NewSSE(), nil
	case settings.Has("sse"):
		return nil, fmt.Errorf("sse is %q, but must be AES256 or aws:kms", sse)
	}
	return nil, nil
}

// errorCode returns the store's code for an error, or nothing if the store has not answered.
func errorCode(err error) string {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	return answer.Code
}

// wrapError adds the object's name to an error, and the permission that a denied request needs.
func (b *s3Store) wrapError(name, permission string, err error) error {
	switch code := errorCode(err); {
	case err == nil:
		return nil
	case code == minio.NoSuchBucket:
		return fmt.Errorf("the store has no bucket %s: %w", b.name, err)
	case code == minio.AccessDenied:
		return fmt.Errorf("%s: %w (the request needs the permission %s)", name, err, permission)
	}
	return fmt.Errorf("%s: %w", name, err)
}

// checksums returns the values of Content-MD5, which Object Lock demands, and of X-Amz-Content-Sha256. All stores
// know these two. Some know neither signed chunks nor checksums in trailers.
func checksums(content []byte) (md5Base64, sha256Hex string) {
	m, s := md5.Sum(content), sha256.Sum256(content)
	return base64.StdEncoding.EncodeToString(m[:]), hex.EncodeToString(s[:])
}

// Put writes an object in one request, without retries: its callers try again, and decide when the store counts as unreachable.
func (b *s3Store) Put(ctx context.Context, name string, content []byte) error {
	if err := b.connect(ctx); err != nil {
		return err
	}
	m, s := checksums(content)
	o := minio.PutObjectOptions{ServerSideEncryption: b.sse, DisableContentSha256: true}
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), m, s, o)
	b.dropRefusedKeys(err)
	return b.wrapError(name, "s3:PutObject", err)
}

func (b *s3Store) Read(ctx context.Context, name string, offset int64, length int) (content []byte, err error) {
	if length <= 0 {
		return nil, nil
	}
	var o minio.GetObjectOptions
	if err := o.SetRange(offset, offset+int64(length)-1); err != nil {
		return nil, err
	}
	err = b.retry(ctx, func() error {
		body, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, o)
		if err != nil {
			return err
		}
		defer body.Close()
		content, err = io.ReadAll(body)
		return err
	})
	switch answer, _ := errors.AsType[minio.ErrorResponse](err); {
	case answer.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return nil, nil // beyond the end
	case answer.Code == minio.NoSuchKey:
		return nil, fmt.Errorf("%s: %w", name, ErrNotFound)
	}
	return unreadable(content, b.wrapError(name, "s3:GetObject", err))
}

func (b *s3Store) List(ctx context.Context, folder, after string) (entries []Entry, err error) {
	prefix := b.prefix
	if folder != "" {
		prefix += folder + "/"
	}
	o := minio.ListObjectsOptions{Prefix: prefix, FetchOwner: new(false)}
	if after != "" {
		o.StartAfter = prefix + after
	}
	err = b.retry(ctx, func() error {
		entries = nil
		for object := range b.client.ListObjectsIter(ctx, b.name, o) {
			if object.Err != nil {
				return object.Err
			}
			name := strings.TrimPrefix(object.Key, prefix)
			e := Entry{Name: strings.TrimSuffix(name, "/"), Size: object.Size, Folder: strings.HasSuffix(name, "/")}
			if e.Name > after { // the objects in a folder come after its own name
				entries = append(entries, e)
			}
		}
		return ctx.Err() // the library ends a list without an error then
	})
	if err != nil {
		return unreadable([]Entry(nil), b.wrapError("list "+cmp.Or(folder, "the bucket"), "s3:ListBucket", err))
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Compact(entries), nil // a folder may be on two pages
}

func (b *s3Store) Remove(ctx context.Context, name string) error {
	err := b.retry(ctx, func() error { return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}) })
	if errorCode(err) == minio.NoSuchKey {
		return nil
	}
	return b.wrapError(name, "s3:DeleteObject", err)
}

// Clean aborts the multipart uploads in a folder that began before a time. A failed abort does not stop the others.
func (b *s3Store) Clean(ctx context.Context, folder string, before time.Time) (failures error) {
	var page minio.ListMultipartUploadsResult
	for {
		key, id := page.NextKeyMarker, page.NextUploadIDMarker
		err := b.retry(ctx, func() (err error) {
			page, err = b.client.ListMultipartUploads(ctx, b.name, b.prefix+folder+"/", key, id, "", 1000)
			return err
		})
		if err != nil {
			return errors.Join(failures, b.wrapError("list unfinished objects of "+folder, "s3:ListBucketMultipartUploads", err))
		}
		for _, upload := range page.Uploads {
			if !upload.Initiated.Before(before) {
				continue
			}
			err := b.retry(ctx, func() error { return b.client.AbortMultipartUpload(ctx, b.name, upload.Key, upload.UploadID) })
			if errorCode(err) != minio.NoSuchUpload {
				failures = errors.Join(failures, b.wrapError(upload.Key, "s3:AbortMultipartUpload", err))
			}
		}
		if !page.IsTruncated || page.NextKeyMarker == key && page.NextUploadIDMarker == id {
			return failures
		}
	}
}
