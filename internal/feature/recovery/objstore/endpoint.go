package objstore

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"holdfast/internal/lib/lazy"
)

// defaultRegion is the region that every store takes as a first guess.
const defaultRegion = "us-east-1"

// A target says where the requests for a bucket go.
type target struct {
	endpoint *url.URL // nil if the SDK chooses one of Amazon's
	region   string
	guessed  bool // nothing names the region, so the store is asked
	inPath   bool // the bucket is not part of the host name
	options  s3.EndpointResolverOptions
}

// findTarget applies the location, the variables and the profile, in this order. It sends nothing.
func (l location) findTarget(ctx context.Context) (t target, err error) {
	t = target{endpoint: l.endpoint, region: l.region}
	guess := defaultRegion
	if t.endpoint == nil {
		settings, err := loadSettings(ctx)
		if err != nil {
			return t, fmt.Errorf("read the AWS settings: %w", err)
		}
		if endpoint, region := configuredEndpoint(ctx, settings, s3.ServiceID); endpoint != "" {
			if t.endpoint, err = l.parseEndpoint(endpoint); err != nil {
				return t, err
			}
			t.region = cmp.Or(t.region, region)
		} else {
			// A bucket may be in another region than the profile. But China, GovCloud and the European Sovereign
			// Cloud know only their own keys and buckets, so the profile says where to ask.
			guess = cmp.Or(settings.Region, guess)
			t.options = amazonEndpointOptions(settings, cmp.Or(t.region, guess))
		}
	}
	if t.endpoint != nil {
		host := t.endpoint.Hostname()
		t.region = cmp.Or(t.region, regionInHost(host))
		t.inPath = regionInHost(host) == "" && !takesBucketInHost().MatchString(host)
	}
	if l.style != "" {
		t.inPath = l.style == pathStyle
	}
	t.guessed, t.region = t.region == "", cmp.Or(t.region, guess)
	return t, nil
}

// apply directs a client of the SDK to the target.
func (t target) apply(o *s3.Options) {
	o.Region, o.UsePathStyle, o.EndpointOptions = t.region, t.inPath, t.options
	if t.endpoint == nil {
		return
	}
	host := t.endpoint.Host
	if !amazonPublicHost().MatchString(host) || regionInHost(host) == t.region {
		o.BaseEndpoint = new(t.endpoint.String())
		return
	}
	// Amazon serves a bucket only at the hosts of its own region, so the SDK chooses the one of the same kind.
	o.EndpointOptions.DisableHTTPS = t.endpoint.Scheme == "http"
	if strings.Contains(host, ".dualstack.") {
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
	}
}

const amazonDomain = `\.amazonaws\.(?:com|com\.cn|eu)$`

var (
	// amazonPublicHost matches the ordinary hosts of Amazon S3, with or without a region.
	amazonPublicHost = lazy.Regexp(`^s3(?:-external-1|(?:\.dualstack)?[.-][a-z]+(?:-[a-z]+)+-\d+)?` +
		amazonDomain)
	// amazonRegionalHost also matches the hosts for FIPS and PrivateLink, and captures the region.
	amazonRegionalHost = lazy.Regexp(`(?:^|\.)s3(?:-fips)?(?:\.dualstack)?[.-]([a-z]+(?:-[a-z]+)+-\d+)` +
		`(?:\.vpce)?` + amazonDomain)
	// takesBucketInHost matches the endpoints with a DNS name for each bucket, beside Amazon's regional ones.
	takesBucketInHost = lazy.Regexp(`^storage\.googleapis\.com$|aliyuncs\.com$|^s3(?:-external-1)?` + amazonDomain)
)

// regionInHost returns the region that one of Amazon's hosts names, or "".
func regionInHost(host string) string {
	if m := amazonRegionalHost().FindStringSubmatch(host); m != nil {
		return m[1]
	}
	return ""
}
