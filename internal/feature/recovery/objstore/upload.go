package objstore

import (
	"bytes"
	"context"
	"time"

	"github.com/minio/minio-go/v7"
)

// An object that is written piece by piece is sent in parts. Cloudflare R2 demands that all but the last have one size,
// and all stores allow 10,000. So the first equalParts are equal, which is enough for 250 GiB. The others double in
// size each doubleAfter parts, up to 1,000 GiB in all.
const (
	s3Part      = 32 << 20
	equalParts  = 8000
	doubleAfter = 400
)

// partSize returns the size of the part that follows so many others.
func (b *s3Store) partSize(sent int) int {
	if sent < equalParts {
		return b.part
	}
	return b.part << min(1+(sent-equalParts)/doubleAfter, 5)
}

func (b *s3Store) Create(ctx context.Context, name string) (Upload, error) {
	return &s3Upload{ctx: ctx, store: b, name: name}, nil
}

// s3Upload is a multipart upload. Complete sends a small object in one request instead.
type s3Upload struct {
	ctx    context.Context
	store  *s3Store
	name   string
	id     string // of the upload in parts, once there is one
	parts  []minio.CompletePart
	buffer []byte
	size   int64
	ended  bool
}

func (u *s3Upload) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		size := u.store.partSize(len(u.parts))
		n := min(len(rest), size-len(u.buffer))
		if need := len(u.buffer) + n; need > cap(u.buffer) {
			u.buffer = append(make([]byte, 0, min(2*need, size)), u.buffer...)
		}
		u.buffer, rest = append(u.buffer, rest[:n]...), rest[n:]
		if len(u.buffer) < size {
			break
		}
		if err := u.send(); err != nil {
			return 0, err
		}
	}
	u.size += int64(len(p))
	return len(p), nil
}

// send uploads the buffer as the next part, and begins the multipart upload if this is the first. It retries, so that one failure
// does not waste all parts before it.
func (u *s3Upload) send() error {
	b, key := u.store, u.store.prefix+u.name
	o := minio.PutObjectPartOptions{DisableContentSha256: true}
	o.Md5Base64, o.Sha256Hex = checksums(u.buffer)
	return b.wrapError(u.name, "s3:PutObject", b.retry(u.ctx, func() (err error) {
		if u.id == "" {
			if u.id, err = b.client.NewMultipartUpload(u.ctx, b.name, key, minio.PutObjectOptions{ServerSideEncryption: b.sse}); err != nil {
				return err
			}
		}
		part, err := b.client.PutObjectPart(u.ctx, b.name, key, u.id, len(u.parts)+1, bytes.NewReader(u.buffer), int64(len(u.buffer)), o)
		if err == nil {
			u.parts, u.buffer = append(u.parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag}), u.buffer[:0]
		}
		return err
	}))
}

// Complete sends the rest and joins the parts. An object smaller than one part is sent in a single request.
func (u *s3Upload) Complete() error {
	b := u.store
	if u.id == "" {
		return b.Put(u.ctx, u.name, u.buffer)
	}
	if len(u.buffer) > 0 {
		if err := u.send(); err != nil {
			return err
		}
	}
	err := b.retry(u.ctx, func() error {
		_, err := b.client.CompleteMultipartUpload(u.ctx, b.name, b.prefix+u.name, u.id, u.parts, minio.PutObjectOptions{})
		return err
	})
	if errorCode(err) == minio.NoSuchUpload { // an earlier attempt may have succeeded, and its answer was lost
		// Two bytes from the last offset yield one only if the object has exactly this size.
		if end, readErr := b.Read(u.ctx, u.name, u.size-1, 2); readErr == nil && len(end) == 1 {
			err = nil
		}
	}
	u.ended = err == nil
	return b.wrapError(u.name, "s3:PutObject", err)
}

// abortTimeout is how long the store may take to forget an upload. What it does not forget, Clean ends.
const abortTimeout = 5 * time.Second

func (u *s3Upload) Abort() {
	if u.ended || u.id == "" {
		return
	}
	u.ended = true
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), abortTimeout)
	defer cancel()
	_ = u.store.client.AbortMultipartUpload(ctx, u.store.name, u.store.prefix+u.name, u.id)
}
