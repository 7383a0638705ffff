package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// renewalTimeout limits all requests and programs that one renewal needs.
	renewalTimeout = time.Minute
	// rereadInterval is how long credentials without an end are used, so that their file can be replaced.
	rereadInterval = time.Minute
)

// errNoCredentials means that a request was not sent, because it could not be signed.
var errNoCredentials = errors.New("get the AWS credentials")

// renewingCredentials gives the S3 library the credentials that Amazon's SDK finds. It asks again after half of their
// remaining time, and keeps them if that fails. The SDK's own cache would ask only at their end, so that a short outage
// of the token service would stop the archive, and it would never read a file again.
type renewingCredentials struct {
	credentials.Expiry // when to ask again

	fetch func(context.Context) (aws.Credentials, error)
	last  atomic.Pointer[aws.Credentials] // nil at first, and after the store has refused them
}

// RetrieveWithCredContext implements credentials.Provider. The library makes one call at a time.
func (r *renewingCredentials) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	ctx := context.Background()
	if c != nil && c.Context != nil {
		ctx = c.Context
	}
	ctx, cancel := context.WithTimeout(ctx, renewalTimeout)
	defer cancel()
	keys, err := r.fetch(ctx)
	if err == nil {
		r.last.Store(&keys)
	} else if last := r.last.Load(); last != nil && !last.Expired() {
		keys = *last
	} else {
		return credentials.Value{}, fmt.Errorf("%w: %w", errNoCredentials, err)
	}
	wait := rereadInterval
	if keys.CanExpire {
		wait = time.Until(keys.Expires) / 2
	}
	r.SetExpiration(time.Now().Add(wait), 0)
	return credentials.Value{
		AccessKeyID:     keys.AccessKeyID,
		SecretAccessKey: keys.SecretAccessKey,
		SessionToken:    keys.SessionToken,
		SignerType:      credentials.SignatureV4,
	}, nil
}

// Retrieve implements credentials.Provider.
func (r *renewingCredentials) Retrieve() (credentials.Value, error) {
	return r.RetrieveWithCredContext(nil)
}

// fetchCredentials reads the settings anew, and asks the source that they select. region is that of the bucket, if
// known.
func fetchCredentials(ctx context.Context, region string) (aws.Credentials, error) {
	settings, err := loadSettingsForRoles(ctx, cmp.Or(region, "us-east-1"))
	if err != nil {
		return aws.Credentials{}, err
	}
	ofMachine := aws.IsCredentialsProvider(settings.Credentials, (*ec2rolecreds.Provider)(nil))
	if path := credentialsFile(); ofMachine && hasByteOrderMark(path) {
		// The SDK has skipped a profile in silence, and requests would run under another identity.
		return aws.Credentials{}, fmt.Errorf("%s has a byte-order mark, but must be UTF-8 without one", path)
	}
	keys, err := settings.Credentials.Retrieve(ctx)
	switch {
	case err == nil && !keys.HasKeys(): // the S3 library would not sign the request
		err = fmt.Errorf("%s has returned no keys", keys.Source)
	case err == nil:
	case strings.Contains(err.Error(), "process output:"): // the SDK quotes that output, which may have secrets
		err = errors.New("the output of credential_process is not credentials in JSON")
	case ofMachine:
		err = fmt.Errorf("the AWS_ variables and the profile have no pair of keys, and the machine has no role "+
			"(a public bucket needs no-sign-request=true in its URL): %w", err)
	}
	return keys, err
}
