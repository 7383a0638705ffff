package objstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/internal/lib/throttle"
)

// A request is sent at most maxAttempts times. The pause doubles each time, so all pauses take about 6 s.
const (
	maxAttempts = 7
	firstPause  = 100 * time.Millisecond
)

// retry calls do until it succeeds, fails in a way that another attempt would not change, or stalls twice in a row.
func (b *s3Store) retry(ctx context.Context, do func() error) error {
	if err := b.connect(ctx); err != nil {
		return err
	}
	var last error
	for attempt, pause := 1, b.pause; ; attempt, pause = attempt+1, 2*pause {
		err := do()
		b.dropRefusedKeys(err)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil && last == nil:
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("%w (then: %w)", last, ctx.Err())
		case !transient(err), errors.Is(err, errStalled) && errors.Is(last, errStalled):
			return err
		case attempt == maxAttempts:
			return fmt.Errorf("%w (tried %d times)", err, maxAttempts)
		}
		last = err
		if !throttle.Sleep(ctx, pause*3/4+rand.N(pause/2)) {
			return fmt.Errorf("%w (then: %w)", last, ctx.Err())
		}
	}
}

// dropRefusedKeys makes the next request fetch new credentials, if the store says that these are no longer valid.
func (b *s3Store) dropRefusedKeys(err error) {
	if code := errorCode(err); strings.HasPrefix(code, "ExpiredToken") || code == "InvalidAccessKeyId" {
		b.credentials.last.Store(nil)
		b.signing.Expire()
	}
}

// transient reports whether a request may succeed if it is sent again.
func transient(err error) bool {
	if _, wrong := errors.AsType[*tls.CertificateVerificationError](err); wrong {
		return false
	}
	if errors.Is(err, errNoCredentials) {
		return false // Amazon's SDK has already tried again
	}
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	if !answered {
		return true // the connection failed, or the answer was not whole
	}
	switch answer.Code {
	case "InternalError", "RequestTimeout", "SlowDown", "BadDigest", "Throttling", "ThrottlingException", "RequestThrottled",
		"RequestLimitExceeded", "ExpiredToken", "ExpiredTokenException": // these also come with status 200, 400 or 403
		return true
	}
	status := answer.StatusCode
	return status >= 500 && status != http.StatusNotImplemented || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
}
